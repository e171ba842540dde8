//! A test of an application: a lost acknowledgement must not write a duplicate.
//!
//! `kontiki dev --apply examples/testing/topics.yaml -- cargo run --example lost_ack`

use std::error::Error;
use std::process::Command;

use kontiki::client::{Client, ProducerConfig, Record};

fn kontiki(line: &str) -> Result<String, Box<dyn Error>> {
    let output = Command::new("kontiki").args(line.split(' ')).output()?;
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    kontiki("dev fault lose-ack --topic orders --times 1")?;

    let client = Client::connect(&[std::env::var("KAFKA_BOOTSTRAP_SERVERS")?]).await?;
    let producer = client.producer(ProducerConfig::default());
    producer.send(Record::to("orders").value("order-1")).await?.await?;

    assert_eq!(kontiki("consume orders --until-end")?, "order-1\n");
    Ok(())
}
