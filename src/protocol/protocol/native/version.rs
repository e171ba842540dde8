//! Versions of native frames. A reader accepts a range of versions; a writer uses the oldest
//! version that has the frame's kind.
//!
//! Hellos and all other level-1 frames therefore look the same to every release. Nodes send newer
//! frame kinds only once the cluster has finalised the format level that added them. Nodes
//! negotiate that level through their registrations.

use super::{Kind, PROTOCOL_VERSION};
use crate::codec::Error;

/// The frame version in the header of all frame kinds that were added after the first cluster format (level 1). It is
/// also the newest frame version that this build reads.
const LEVEL_2_VERSION: u16 = 3;

pub(super) fn version_of(kind: Kind) -> u16 {
    match kind as u16 {
        1..=3 | 16..=21 | 32..=35 | 48..=50 | 64..=72 | 80..=82 => PROTOCOL_VERSION,
        _ => LEVEL_2_VERSION,
    }
}

pub(super) fn check_version(found: u16) -> Result<(), Error> {
    let what = "frame";
    match found {
        PROTOCOL_VERSION..=LEVEL_2_VERSION => Ok(()),
        ..PROTOCOL_VERSION => {
            let reason =
                format!("version {found} is older than {PROTOCOL_VERSION}; upgrade the sender");
            Err(Error::Malformed { what, reason })
        }
        _ => Err(Error::NewerVersion { what, found, supported: LEVEL_2_VERSION }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::native::{Frame, FrameHeader};

    #[test]
    fn a_range_of_versions_is_read_and_the_error_names_the_side_to_upgrade() {
        let read = |version: u16| {
            let mut head = Frame::new(Kind::WhoAmI, 1, &()).encode_head();
            head[4..6].copy_from_slice(&version.to_be_bytes());
            FrameHeader::decode(head[..].try_into().unwrap(), 100).map(|header| header.kind)
        };
        assert_eq!([read(2), read(3)], [Ok(Kind::WhoAmI), Ok(Kind::WhoAmI)]);
        assert!(read(1).unwrap_err().to_string().ends_with("upgrade the sender"));
        assert!(read(4).unwrap_err().to_string().ends_with("upgrade this node"));
    }
}
