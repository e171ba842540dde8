//! Tests file systems that differ from those of Linux, such as case-insensitive ones and Windows drives.

use super::{command, printed};
use crate::applications::scenario;
use crate::shim::Shim;

#[test]
fn a_topic_is_deleted_where_a_directory_with_an_open_file_cannot_be_renamed() {
    let shim = Shim::build();
    shim.set("windows-drive", 1);
    let script = r#"for topic in gone kept gone; do
          "$0" topic create $topic
          echo first | "$0" produce $topic
          [ $topic = kept ] || "$0" topic delete $topic --yes
        done
        echo second | "$0" produce kept && "$0" consume kept --until-end && "$0" cluster status"#;
    // A topic that is kept has its files closed before the rename. One that goes at once does not.
    for window in [86_400_000, 0] {
        let mut dev =
            command(&format!("dev --nodes 1 --set topic.undelete.window.ms={window} -- sh -ec"));
        let program = dev.get_program().to_owned();
        let text = printed(dev.arg(script).arg(program).env("LD_PRELOAD", shim.library()), 0);
        assert!(text.contains("first\nsecond\n"), "{text}");
    }
    assert!(!shim.recorded("refused-renames").is_empty());
}

#[test]
fn a_topic_that_differs_only_in_case_names_the_owner_of_its_directory() {
    // A link gives the directory its second name.
    let script = r#""$0" topic create Orders && "$0" topic create orders
        echo kept | "$0" produce Orders
        ln -s Orders-0 "$KONTIKI_DEV_DATA/node-1/logs/orders-0"
        echo refused | "$0" produce orders --timeout 5 || "$0" topic delete orders --yes
        "$0" consume Orders --until-end"#;
    let mut dev = command("dev --nodes 1 -- sh -ec");
    let program = dev.get_program().to_owned();
    let text = printed(dev.arg(script).arg(program), 0);
    assert!(text.contains("is the directory of Orders-0") && text.contains("kept\n"), "{text}");
}

#[test]
fn a_replica_that_is_offline_for_the_case_of_its_name_is_not_called_damaged() {
    scenario(
        "--nodes 1",
        r#"
kontiki topic create Orders
kontiki produce Orders <<<kept
ln -s Orders-0 "$KONTIKI_DEV_DATA/node-1/logs/orders-0"
kontiki topic create orders
await ends 10 'no leader' kontiki explain partition orders 0
said=$(kontiki explain partition orders 0) || true
[[ $said == *'is the directory of Orders-0'* && $said != *damaged* && $said != *'restore the files'* ]]
"#,
    );
}
