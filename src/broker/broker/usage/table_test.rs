//! Tests of the client table: its keys, its bounds, and the exactness of its totals.

use std::sync::Arc;

use super::entry::{ClientReport, Count};
use super::*;
use crate::types::cluster_clock::ClusterClock;
use crate::types::{Uuid, time};

fn table(entries_max: usize) -> Arc<ClientTable> {
    ClientTable::new(entries_max, 2, Arc::new(ClusterClock::unchecked()))
}

fn caller<'a>(principal: &'a str, client_id: &'a str) -> Caller<'a> {
    Caller {
        principal,
        client_id,
        address: [10, 0, 0, 1].into(),
        listener: "PLAINTEXT",
        software: None,
    }
}

fn all(table: &ClientTable) -> Vec<ClientReport> {
    let mut page = table.page(None);
    let mut clients = std::mem::take(&mut page.clients);
    while let Some(after) = page.next {
        page = table.page(Some(&after));
        clients.append(&mut page.clients);
    }
    clients
}

fn bytes_in(clients: &[ClientReport]) -> u64 {
    clients.iter().map(|it| it.measures[Count::BytesIn as usize].total).sum()
}

fn topic(number: u64) -> Uuid {
    Uuid(u128::from(number).to_be_bytes())
}

#[test]
fn numbered_ids_share_a_pattern() {
    for (id, pattern) in [
        ("producer-17", "producer-*"),
        ("é-0b5e2f1c-aaaa-4bbb-8ccc-0123456789ab-Thread-1-producer", "é-*-Thread-1-producer"),
        ("0B5E2F1C-aaaa-4bbb-8ccc-012345678912", "*"),
        ("0b5e2f1c-aaaa-4bbb-8ccc-0123456789aé", "0b5e2f1c-aaaa-4bbb-8ccc-0123456789aé"),
        ("k8s-app", "k8s-app"),
        ("", ""),
    ] {
        assert_eq!(id_pattern(id), pattern);
    }
    assert_eq!(id_pattern(&"x".repeat(30_000)).len(), 255);
}

#[test]
fn endless_ids_principals_and_topics_leave_the_table_bounded_and_the_totals_exact() {
    let table = table(4000);
    for number in 0..60_000 {
        let principal = format!("User:{}", if number < 20_000 { 0 } else { number % 5000 });
        let client = table.open_at(&caller(&principal, &format!("{number}x")), number * 20);
        let mut writes = client.writes();
        (0..12).for_each(|it| writes.add(topic(it), 3));
        if number == 19_999 {
            assert!(all(&table).len() <= 1001, "one principal gets a quarter");
        }
    }
    let clients = all(&table);
    assert!(clients.len() <= 4001, "{}", clients.len());
    assert!(clients.iter().map(|it| it.topics.len()).sum::<usize>() <= 40_000);
    assert_eq!(bytes_in(&clients), 60_000 * 12 * 3);
}

#[test]
fn a_new_client_takes_the_place_of_gone_ones_but_not_of_connected_ones() {
    let table = table(8);
    let connected = table.open_at(&caller("User:a", "steady"), 0);
    table.open_at(&caller("User:a", "gone"), 0).writes().add(topic(1), 7);
    let ids = || Vec::from_iter(all(&table).into_iter().map(|it| it.key.client_id));
    drop(table.open_at(&caller("User:b", "free"), 0));
    assert_eq!(ids(), ["gone", "steady", "free"]);
    drop(table.open_at(&caller("User:a", "new"), time::steady_ms() + 100_000));
    assert_eq!(ids(), ["(other)", "steady", "free"]);
    assert_eq!(bytes_in(&all(&table)), 7);
    table.expire(time::steady_ms() + 25 * 3_600_000, |_| true);
    assert_eq!(ids(), ["steady"]);
    assert_eq!(
        table.largest_user(Excess::Connections).unwrap(),
        r#"User:a with client id "steady" at 10.0.0.1"#
    );
    drop(connected);
    assert_eq!(table.largest_user(Excess::Connections), None);
}

#[test]
fn a_use_is_noted_for_its_own_principal_even_without_an_entry() {
    let table = table(4);
    let names = ["User:a", "User:b", "User:c", "User:d", "User:e", "User:f"];
    let clients = names.map(|principal| table.open(&caller(principal, "app")));
    clients.iter().for_each(|it| it.reads().add(topic(1), 0));
    assert_eq!(Vec::from_iter(table.uses.of(topic(1)).users.iter().map(|it| &*it.0)), names);
    for (program, is_use) in [(PROGRAM_CONSOLE, false), (PROGRAM_BACKUP, false), ("kontiki", true)]
    {
        let client = table.open(&Caller { software: Some((program, "1")), ..caller("User:g", "") });
        client.reads().add(topic(2), 5);
        assert_eq!(table.uses.of(topic(2)).last.read_ms.is_some(), is_use, "{program}");
    }
}
