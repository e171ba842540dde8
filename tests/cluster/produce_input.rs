//! `kontiki produce` with files from other systems: line endings, encodings and binary data.

use std::fs;

use super::harness::{Cluster, kontiki};

#[tokio::test(flavor = "multi_thread")]
async fn text_is_converted_unless_it_is_raw() {
    /// Input, flags, values followed by line feeds, exit code, and part of the message.
    type Case = (&'static [u8], &'static [&'static str], &'static [u8], i32, &'static str);
    let cases: [Case; 10] = [
        (b"a\n\nb\n", &[], b"a\n\nb\n", 0, "line 2 is blank"),
        (b"k,a\r\n \r\n\r\n", &["--skip-blank-lines", "--key-separator=,"], b"a\n", 0, ""),
        (b"first\r\nsecond\r\n", &[], b"first\nsecond\n", 0, ""),
        (b"\xff\xfea\0\r\0\n\0b\0\r\0\n\0", &[], b"a\nb\n", 0, ""),
        (b"\xef\xbb\xbfa\n\xef\xbb\xbfb\n", &[], b"a\nb\n", 0, ""),
        (b"k\xa7a\rl\xa7b\r", &["--encoding=latin1", "--key-separator=§"], b"a\nb\n", 0, ""),
        (b"\xff\xfe\r\0\r\n\xef\xbb\xbf", &["--raw"], b"\xff\xfe\r\0\r\n\xef\xbb\xbf\n", 0, ""),
        (b"a\ncaf\xe9\n", &[], b"a\ncaf\xe9\n", 0, "line 2 is not UTF-8"),
        (b"a\0b\0\n\0", &[], b"", 1, "UTF-16"),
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
