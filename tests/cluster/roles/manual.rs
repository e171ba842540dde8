//! Runs the commands of the manual's pages on teams and roles, and compares their output with what the pages show.

use std::fs;
use std::path::Path;

use crate::applications::scenario;
use crate::readme::steps;

#[test]
fn the_pages_print_what_they_show() {
    let read = |page| fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(page)).unwrap();
    // The second page continues the example of the first.
    let steps = steps(&["docs/teams.md", "docs/roles.md"].map(read).concat());
    let outputs = tempfile::tempdir().unwrap();
    let output = |number: usize| outputs.path().join(number.to_string());
    let mut script = "exec 3>&2\nBASH_XTRACEFD=3\nln -s \"$SOURCES/examples\" .\n".to_owned();
    for (number, step) in steps.iter().enumerate() {
        let or_else = if step.output.contains("error:") { "|| true" } else { "" };
        script +=
            &format!("{{ {}; }} >'{}' 2>&1 {or_else}\n", step.command, output(number).display());
    }
    scenario("--secure", &script);
    for (number, step) in steps.iter().enumerate() {
        let printed = fs::read_to_string(output(number)).unwrap();
        assert!(step.accepts(&printed), "{step:?} printed:\n{printed}");
    }
}
