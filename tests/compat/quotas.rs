//! Tests DescribeClientQuotas and AlterClientQuotas, and the throttle time of `request_percentage`.

use kontiki_protocol::protocol::kafka::*;
use kontiki_protocol::types::time;

use crate::wire::{DEADLINE, Server};

type Entity<'a> = &'a [(&'static str, Option<&'static str>)];

const ALICE: Entity = &[("user", Some("alice"))];
const BYTES: &str = "producer_byte_rate";

fn alter(
    server: &Server,
    changes: &[(Entity, &'static str, Option<f64>)],
    validate_only: bool,
) -> Vec<i16> {
    let entries = changes.iter().map(|&(entity, key, value)| {
        let entity = entity.iter().map(|&(kind, name)| ClientQuotaComponent {
            entity_type: kind.into(),
            entity_name: name.map(Text::from),
        });
        let (value, remove) = (value.unwrap_or(0.0), value.is_none());
        let ops = vec![ClientQuotaOperation { key: key.into(), value, remove }];
        ClientQuotaAlteration { entity: entity.collect(), ops }
    });
    let request = AlterClientQuotasRequest { entries: entries.collect(), validate_only };
    server.connect().call(1, &request).entries.iter().map(|it| it.error_code).collect()
}

/// Sends DescribeClientQuotas, and returns the sum of all matching quota values or the error code.
fn describe(
    server: &Server,
    filters: &[(&'static str, i8, Option<&'static str>)],
    strict: bool,
) -> Result<f64, i16> {
    let components = filters.iter().map(|&(kind, match_type, name)| ClientQuotaFilter {
        entity_type: kind.into(),
        match_type,
        _match: name.map(Text::from),
    });
    let request = DescribeClientQuotasRequest { components: components.collect(), strict };
    let response = server.connect().call(1, &request);
    let entries = response.entries.ok_or(response.error_code)?;
    Ok(entries.iter().flat_map(|it| &it.values).map(|it| it.value).sum())
}

#[test]
fn quotas_are_altered_by_entity_and_described_by_filter() {
    let server = Server::start();
    let changes: &[(Entity, _, _)] = &[
        (ALICE, BYTES, Some(1.0)),
        (&[("team", None)], BYTES, Some(1.0)),
        (&[("user", None)], BYTES, Some(2.0)),
        (&[("user", Some("bob"))], BYTES, Some(0.0)),
        (&[("client-id", None), ("user", Some("alice"))], BYTES, Some(4.0)),
        (&[("ip", Some("127.0.0.9"))], "connection_creation_rate", Some(8.0)),
    ];
    for (validate_only, stored) in [(true, 0.0), (false, 15.0)] {
        assert_eq!(alter(&server, changes, validate_only), [0, 42, 0, 42, 0, 0]);
        assert_eq!(describe(&server, &[], false), Ok(stored));
    }
    for (filters, strict, expected) in [
        (&[][..], true, Ok(0.0)),
        (&[("user", 0, Some("alice"))], false, Ok(5.0)),
        (&[("user", 0, Some("alice"))], true, Ok(1.0)),
        (&[("user", 1, None)], false, Ok(2.0)),
        (&[("user", 2, None)], true, Ok(3.0)),
        (&[("user", 2, None), ("client-id", 1, None)], true, Ok(4.0)),
        (&[("ip", 2, None)], false, Ok(8.0)),
        (&[("team", 2, None)], false, Err(35)),
        (&[("", 2, None)], false, Err(42)),
        (&[("user", 0, None)], false, Err(42)),
        (&[("user", 3, None)], false, Err(42)),
        (&[("user", 2, None), ("user", 1, None)], false, Err(42)),
        (&[("user", 2, None), ("ip", 2, None)], false, Err(42)),
    ] {
        assert_eq!(describe(&server, filters, strict), expected, "{filters:?} {strict}");
    }
    assert_eq!(alter(&server, &[(ALICE, BYTES, None)], false), [0]);
    assert_eq!(describe(&server, &[], false), Ok(14.0));
}

#[test]
fn a_tiny_request_quota_throttles_and_can_be_lifted_by_its_own_user() {
    let (server, started) = (Server::start(), time::now());
    for value in [Some(1e-9), None] {
        assert_eq!(alter(&server, &[(&[("user", None)], "request_percentage", value)], false), [0]);
        let throttle_ms =
            || server.connect().call(4, &ListGroupsRequest::default()).throttle_time_ms;
        while (throttle_ms() > 0) != value.is_some() {
            assert!(started.elapsed() < DEADLINE, "{value:?} had no effect");
        }
    }
}
