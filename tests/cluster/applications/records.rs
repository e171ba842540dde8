//! Tests of producing and consuming records with the CLI, and of the commands that must reject
//! ambiguous input.

use super::scenario;

#[test]
fn json_output_is_read_back_unchanged() {
    scenario(
        "--nodes 1",
        r#"
for topic in a b; do kontiki topic create $topic --partitions 2 --config retention.ms=-1; done
cat >lines <<'END'
{"headers":[{"name":"h","value":null},{"name":"h","value_base64":"/w=="}],"key":"k","offset":0,"partition":1,"timestamp_ms":5,"topic":"b","value":null}
{"headers":[],"key":null,"offset":1,"partition":1,"timestamp_ms":-1,"topic":"b","value_base64":"/w0K"}
{"headers":[{"name":"","value":""}],"key":"","offset":2,"partition":1,"timestamp_ms":7,"topic":"b","value":""}
END
kontiki produce a --input json --file lines
kontiki consume a --until-end --output json | kontiki produce b --input json
kontiki consume b --until-end --output json | diff lines -
kontiki topic create one --partitions 1
ends 1 --repartition kontiki produce one --input json --file lines
kontiki topic config --yes a --set retention.ms=1d
ends 0 --new-timestamps kontiki produce a --input json --file lines
ends 1 duplicate kontiki produce one --input json <<<'{"value": "x", "value": null}'
ends 1 'is null' kontiki produce one --input json <<<'{"value": null, "value_decoded": {"json": "1"}}'
ends 1 'has no value' kontiki produce one --input json <<<'{"key": "k", "vaule": "v"}'
kontiki produce one --input json --file lines --repartition --new-timestamps
ends 0 '"offset":0' kontiki consume one --from 1h --until-end --output json
"#,
    );
}

#[test]
fn null_and_empty_differ_in_text() {
    scenario(
        "--nodes 1",
        r#"
kontiki topic create t --partitions 1
printf '%s\n' a:NIL NIL: | kontiki produce t --key-separator : --null-marker NIL
same "$(values t --key-separator : --null-marker _)" 'a:_ _:'
ends 0 'pass --null-marker' values t --key-separator :
kontiki produce t <<<'{"name": "M\u00fcller"}'
ends 0 name values t --grep Müller
for group in '' '--group g'; do ends 1 'did not arrive' kontiki consume t $group --count 4 --within 1s; done
kontiki consume t --count 3 --within 4m
"#,
    );
}

#[test]
fn a_duration_is_written_the_same_way_everywhere() {
    scenario(
        "--nodes 1",
        r#"
kontiki topic create t --partitions 1
echo a | kontiki produce t
for length in 1w 1.5h 15min 1.5d '1h 30m'; do
  kontiki topic config --yes t --set "retention.ms=$length" --timeout "$length"
  same "$(values t --from "$length" --within "$length")" a
  kontiki topic list --unused "$length"
  ends 0 '"a"' http GET "/v1/topics/t/records?from=${length// /%20}"
done
same "$(values t --from '2026-01-08 22:10:05.123 +01:00')" a
ends 0 '"a"' http GET '/v1/topics/t/records?from=2026-01-08%2022:10:05.123%20%2B01:00'
for wrong in 1M 1,500s; do
  ends 2 'an age' kontiki consume t --from $wrong
  ends 1 'a duration' kontiki topic config --yes t --set retention.ms=$wrong
done
"#,
    );
}

#[test]
fn a_mistyped_time_deletes_nothing_and_a_dry_run_counts_the_loss() {
    scenario(
        "--nodes 1",
        r#"
kontiki topic create t --partitions 1 --config retention.ms=-1
kontiki produce t --input json <<<'{"value": "old", "timestamp_ms": 1767222000000}'
ends 2 'write @1767222000000' kontiki topic trim t --before @1767222000000000
ends 2 seconds kontiki group reset-offsets g --topic t --to @1767222000
ends 1 'in the future' kontiki topic trim t --before 2999-01-01
same "$(values t --from 2026-01-01T00:00:00.000+0100)" old
same "$(values t --from 2026-01-01T00:00:00.001+01)" ''
ends 0 '-1 -> 30m; retention deletes up to 1 record' kontiki topic config t --set retention.ms=30m --dry-run
ends 0 'retention deletes up to' kontiki topic config t --set retention.bytes=1 --dry-run
ends 0 'would change 0 configs' kontiki topic config t --set retention.ms=-1 --dry-run
ends 0 'up to 1 record' http PATCH '/v1/topics/t?dry_run=true' '{"configs": {"retention.ms": 86400000}}'
ends 0 'with PATCH /v1/topics/t"' http PATCH /v1/topics/t/configs '{}'
ends 0 'send JSON as text' http POST /v1/topics/t/records '{"records": [{"value": {"id": 1}}]}'
"#,
    );
}

#[test]
fn a_dry_run_counts_the_records_in_the_bucket() {
    scenario(
        "--nodes 1 --tiered",
        r#"
kontiki topic create t --partitions 1 --config remote.storage.enable=true --config local.retention.ms=1s
seq 3 | kontiki produce t
await ends 0 'up to 3 records in the bucket' \
  kontiki topic config t --set remote.storage.enable=false --set remote.log.delete.on.disable=true --dry-run
"#,
    );
}

#[test]
fn offsets_come_from_a_file_that_kafkas_tool_exports() {
    scenario(
        "--nodes 1",
        r#"
reset() { printf "$1" >offsets.csv; kontiki group reset-offsets 'g,1' --from-file offsets.csv; }
for topic in t u; do kontiki topic create $topic --partitions 1; seq 3 | kontiki produce $topic; done
ends 0 'using 3' reset 't,0,99'
ends 0 'using 3' reset 'Topic;Partition;Offset\n;;\nt;0;99'
ends 0 'using 3' reset 'group\ttopic\tpartition\toffset\ng,1\tt\t0\t99'
ends 0 'skipped: "other"' reset '\xef\xbb\xbf\r\n"g,1","t",0,1\r\n"g,1", u ,0,2\r\nother,u,0,0\r\n'
ends 2 'line 2 has 3 columns, and line 1 has 4' reset 't,0,1,500\nu,0,0'
ends 0 'column "note" is ignored' reset 'topic,offset,partition,note\nt,1.0,0,,'
ends 2 'the offset is "1.500"' reset 't;0;1.500'
for bad in t,0 t,0,-1 t,0,1e3 t,0,2; do ends 2 'line 3' reset "t,0,0\n\n$bad"; done
ends 2 'no offset for group' reset 'other,t,0,0'
for absent in u,7,0 z,0,0; do ends 1 '' reset "t,0,0\n$absent"; done
same "$(values t --group 'g,1') $(values u --group 'g,1')" '2 3 3'
"#,
    );
}

#[test]
fn a_json_line_may_hold_json_and_a_time_without_its_sign_is_named() {
    scenario(
        "--nodes 1",
        r#"
kontiki topic create t --partitions 1
kontiki produce t --input json <<<' { "headers": [], "partition": "0", "timestamp_ms": -1.0, "key" : 7,"value": {"z": 1.10, "value": [12345678901234567890123]} }'
same "$(values t --key-separator :)" '7:{"z": 1.10, "value": [12345678901234567890123]}'
ends 0 'write @1700000000000' kontiki consume t --from 1700000000000 --until-end
ends 0 'write @1700000000000' kontiki consume t --until 1700000000000
ends 0 'beyond the end (1)' kontiki consume t --from 2 --until-end
same "$(kontiki consume t --from 1 --until 5 2>&1)" ''
"#,
    );
}
