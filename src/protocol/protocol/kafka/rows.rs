//! Encodes an array element by element, so that only one unencoded element is in memory at a time.

use super::reader::Error;
use super::wire::Wire;
use super::writer::{Encoded, Writer};

/// The already encoded elements of an array that is the last field of its message.
#[derive(Debug)]
pub struct Rows {
    writer: Writer,
    count: usize,
}

impl Rows {
    pub fn new(version: i16, flexible: bool) -> Self {
        Self { writer: Writer::new(version, flexible), count: 0 }
    }

    pub fn push(&mut self, row: &impl Wire) {
        row.write(&mut self.writer);
        self.count += 1;
    }

    /// The first error code in the elements, or 0.
    pub fn error_code(&self) -> i16 {
        self.writer.error_code
    }

    /// Returns the number of bytes encoded so far.
    pub fn size(&self) -> usize {
        self.writer.size()
    }

    /// Returns `message` with these elements in its final array. `message` must end with that
    /// array, encoded as empty, and have no tagged fields.
    pub fn append_to(mut self, message: &Encoded) -> Result<Encoded, Error> {
        let mut head = Writer::new(self.writer.version, self.writer.flexible);
        // The length of the empty array, and in flexible versions the count of tagged fields.
        let tail_size = if head.flexible { 2 } else { 4 };
        head.put(&message.bytes[..message.bytes.len() - tail_size]);
        head.length(Some(self.count));
        if head.flexible {
            self.writer.varint(0);
        }
        let mut encoded = self.writer.finish()?;
        encoded.bytes.splice(..0, head.finish()?.bytes);
        Ok(encoded)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{
        Api, DescribeConfigsRequest, DescribeConfigsResponse, DescribeConfigsResult,
        encode_response,
    };
    use super::*;

    #[test]
    fn rows_are_encoded_as_their_array_would_be() {
        let row = DescribeConfigsResult { resource_name: "t".into(), ..Default::default() };
        for version in Api::DescribeConfigs.served() {
            for count in [0, 1, 200] {
                let encode = |results| {
                    let response = DescribeConfigsResponse { throttle_time_ms: 5, results };
                    encode_response::<DescribeConfigsRequest>(version, 7, &response).unwrap()
                };
                let mut rows = Rows::new(version, Api::DescribeConfigs.is_flexible(version));
                (0..count).for_each(|_| rows.push(&row));
                let joined = rows.append_to(&encode(Vec::new())).unwrap();
                assert_eq!(joined.bytes, encode(vec![row.clone(); count]).bytes, "{version}");
            }
        }
    }
}
