//! The last step of a GSSAPI login, in which server and client negotiate a security layer (RFC 4752, section 3.3).

const NO_LAYER: u8 = 1;

/// The message for "no security layer, buffer size 0", used as both the server's offer and the client's choice.
pub(super) const WITHOUT_LAYER: [u8; 4] = [NO_LAYER, 0, 0, 0];

pub(super) fn check_offer(offer: &[u8]) -> Result<(), &'static str> {
    match offer {
        [layers, _, _, _] if layers & NO_LAYER != 0 => Ok(()),
        _ => Err("the server requires a GSSAPI security layer, which is not supported"),
    }
}

/// Parses the client's security layer choice and returns its authorization id. The buffer size is ignored,
/// because Java sends one even without a layer.
pub(super) fn parse_choice(choice: &[u8]) -> Result<&str, &'static str> {
    let [NO_LAYER, _, _, _, id @ ..] = choice else {
        return Err("the client chose a security layer that was not offered");
    };
    str::from_utf8(id).map_err(|_| "the authorization id is not UTF-8")
}

/// Returns true if the authorization id `id` does not ask to act as another identity. The id is
/// never used as the user name.
pub(super) fn is_own_id(id: &str, principal: &str, user: &str, service: &str) -> bool {
    let has_name = |text: &str, name| text.split_once('@').is_some_and(|it| it.0 == name);
    // aiokafka sends the server's name, as service@host.
    ["", principal, user].contains(&id) || has_name(principal, id) || has_name(id, service)
}

#[cfg(any(test, feature = "testing", fuzzing))]
pub fn fuzz(data: &[u8]) {
    if let Ok(id) = parse_choice(data) {
        assert!(check_offer(&data[..data.len() - id.len()]).is_ok());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_absence_of_a_layer_is_agreed() {
        assert_eq!(parse_choice(b"\x01\x01\0\0alice"), Ok("alice"));
        for choice in [&b"\x01\0\0"[..], b"\0\0\0\0", b"\x03\0\0\0", b"\x01\0\0\0\xff"] {
            assert!(parse_choice(choice).is_err(), "{choice:?}");
        }
        assert!(check_offer(&[7, 1, 0, 0]).is_ok() && check_offer(&[6, 1, 0, 0]).is_err());
        fuzz(&WITHOUT_LAYER);
    }

    #[test]
    fn a_client_cannot_ask_for_another_identity() {
        let is_own = |id| is_own_id(id, "app/h@A", "mapped", "kafka");
        assert!(["", "app/h@A", "app/h", "mapped", "kafka@broker"].into_iter().all(is_own));
        assert!(!["admin", "admin@A", "app/h@B", "kafka"].into_iter().any(is_own));
    }
}
