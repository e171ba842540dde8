//! Tests of `kontiki dev fault`. `make application-test` injects the same faults for Kafka's
//! clients.

use super::scenario;

#[test]
fn a_fault_hits_what_it_selects_as_often_as_it_says() {
    scenario(
        "",
        r#"
hits() { ends 0 "\"hits\":$1," kontiki dev fault list --output json; }
for topic in t other; do kontiki topic create $topic --assign 0=1,2,3; done
kontiki dev fault delay --delay 1ms
kontiki dev fault error --code policy-violation --topic t --times 1
kontiki produce other <<<a
ends 1 injected kontiki produce t <<<refused
for fault in lose-ack disconnect 'delay --delay 10ms' leader-change; do
  kontiki dev fault clear
  kontiki dev fault $fault --topic t --times 1
  kontiki produce t <<<"${fault%% *}"
  await eval 'values t && hits 1'
done
same "$(values t)" 'lose-ack disconnect delay leader-change'
ends 1 '' grep '"leader": *1' <(kontiki topic describe t --output json)
http DELETE /dev/faults
http POST /dev/faults '{"kind": "error", "code": "GROUP_AUTHORIZATION_FAILED", "group": "g"}'
ends 1 '' kontiki group reset-offsets g --topic t --to latest
kontiki group reset-offsets h --topic t --to latest
hits 1
ends 2 'did you mean Produce' kontiki dev fault disconnect --api Prodcue
ends 2 '--topic does not apply' kontiki dev fault rebalance --topic t
ends 2 'needs --code' kontiki dev fault error
ends 1 'no fault 99' kontiki dev fault clear 99
"#,
    );
}

#[test]
fn chaos_reports_its_hits_and_loses_nothing() {
    scenario(
        "--nodes 1",
        r#"
work='kontiki topic create t --partitions 1 && seq 100 | kontiki produce t --rate 50 --timeout 240 && kontiki consume t --count 100 --timeout 240 >read'
ends 0 '--seed 1 gave' kontiki dev --chaos --seed 1 -- sh -c "$work"
ends 0 lose-ack kontiki dev --nodes 1 --chaos -- kontiki dev fault clear
seq 100 | diff - read
"#,
    );
}
