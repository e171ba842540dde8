//! Tests `kontiki produce` with files from other systems: line endings, encodings and binary data.

use std::fs;

use super::harness::{Cluster, kontiki};

#[tokio::test(flavor = "multi_thread")]
async fn text_is_converted_unless_it_is_raw() {
    /// A test case: the input, the flags, the expected values with a line feed after each, the exit
    /// code, and a part of the message.
    type Case = (&'static [u8], &'static [&'static str], &'static [u8], i32, &'static str);
    let cases: [Case; 15] = [
        (b"\x1f\x8b\x08\0\n", &[], b"", 1, "decompress the input"),
        (b"\x1f\x8b\x08\0\n", &["--raw"], b"\x1f\x8b\x08\0\n", 0, ""),
        (b"PK\x03\x04\x14\0\n", &[], b"", 1, "decompress the input"),
        (b"\x28\xb5\x2f\xfd\n", &[], b"", 1, "decompress the input"),
        (b"k,a\nb\nk,c\n", &["--key-separator=,"], b"a\n", 1, "nothing from line 2 on"),
        (b"a\n\nb\n", &[], b"a\n\nb\n", 0, "line 2 is blank"),
        (b"k,a\r\n \r\n\r\n", &["--skip-blank-lines", "--key-separator=,"], b"a\n", 0, ""),
        (b"first\r\nsecond\r\n", &[], b"first\nsecond\n", 0, ""),
        (b"\xff\xfea\0\r\0\n\0b\0\r\0\n\0", &[], b"a\nb\n", 0, ""),
        (b"\xef\xbb\xbfa\n\xef\xbb\xbfb\n", &[], b"a\nb\n", 0, ""),
        (b"k\xa7a\rl\xa7b\r", &["--encoding=latin1", "--key-separator=§"], b"a\nb\n", 0, ""),
        (b"\xff\xfe\r\0\r\n\xef\xbb\xbf", &["--raw"], b"\xff\xfe\r\0\r\n\xef\xbb\xbf\n", 0, ""),
        (b"a\ncaf\xe9\n", &[], b"a\n", 1, "line 2: it is not valid UTF-8"),
        (b"a\0b\0\n\0", &[], b"", 1, "utf-16le"),
        (b"\xff\xfea\0\n\0b\0c", &[], b"a\n", 1, "line 2: it is not valid UTF-16"),
    ];
    let cluster = Cluster::start().await;
    let bootstrap = cluster.bootstrap().join(",");
    let file = cluster.directory().join("input");
    for (index, (input, flags, values, code, message)) in cases.into_iter().enumerate() {
        let topic = format!("input-{index}");
        cluster.create_topic(&topic, 1).await;
        fs::write(&file, input).unwrap();
        let command = |verb: &str| {
            let mut command = kontiki();
            command.args([verb, &topic, "--bootstrap", &bootstrap]);
            command
        };
        let produced = command("produce").args(flags).arg("--file").arg(&file).output().unwrap();
        let stderr = String::from_utf8_lossy(&produced.stderr);
        assert_eq!(produced.status.code(), Some(code), "{topic}: {stderr}");
        assert!(stderr.contains(message), "{topic}: {stderr}");
        assert_eq!(stderr.is_empty(), message.is_empty(), "{topic}: {stderr}");
        let consumed = command("consume").arg("--until-end").output().unwrap();
        assert!(consumed.status.success(), "{consumed:?}");
        assert_eq!(consumed.stdout, values, "{topic}");
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_summary_accounts_for_every_line_after_a_refused_one() {
    let cluster = Cluster::start().await;
    let bootstrap = cluster.bootstrap().join(",");
    let file = cluster.directory().join("input");
    for last in [343_u64, 200_000] {
        let topic = format!("lines-{last}");
        cluster.create_topic(&topic, 1).await;
        let text =
            |line: u64| line.to_string().repeat(if line == 4 { 2_000_000 } else { 1 }) + "\n";
        fs::write(&file, (1..=last).map(text).collect::<String>()).unwrap();
        let run = |words: &[&str]| {
            kontiki().args(words).args(["--bootstrap", &bootstrap]).output().unwrap()
        };
        let produced = run(&["produce", &topic, "--output=json", "-f", file.to_str().unwrap()]);
        assert_eq!(produced.status.code(), Some(1));
        assert!(String::from_utf8_lossy(&produced.stderr).contains("line 4 was not written"));
        let summary: serde_json::Value = serde_json::from_slice(&produced.stdout).unwrap();
        let end = summary["first_unsent_line"].as_u64().unwrap_or(last + 1);
        assert_eq!(summary["failed_lines"], serde_json::json!([[4, 4]]));
        assert_eq!(summary["records"], end - 2);
        let expected: String = (1..end).filter(|line| *line != 4).map(text).collect();
        assert!(
            run(&["consume", &topic, "--until-end"]).stdout == expected.as_bytes(),
            "{summary}"
        );
    }
    cluster.finish();
}
