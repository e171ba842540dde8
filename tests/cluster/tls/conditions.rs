//! Tests that expiring certificates appear as conditions in the status of a node and of the
//! cluster.

use super::authority::{Authority, request};
use super::site::{Port, Site};
use crate::harness::kontiki;

/// The time from the Unix epoch until 290 minutes from now.
fn until_the_end() -> std::time::Duration {
    std::time::Duration::from_secs(
        kontiki_protocol::types::time::wall_ms().unsigned_abs() / 1000 + 290 * 60,
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_that_ends_today_is_named_until_it_is_replaced() {
    const ENDS: &str = "the TLS certificate of listener EXTERNAL expires within 5 hours";
    let mut site = Site::prepare(&["controller", "broker"], "SSL", "PLAINTEXT");
    let mut params = request("external", &["localhost", "127.0.0.1"]);
    params.not_after = rcgen::date_time_ymd(1970, 1, 1) + until_the_end();
    let store = site.write("external.pem", &site.ca.sign(&params).pem());
    site.start().await;
    site.serves(0, "/v1/health", &format!("node 1: {ENDS}")).await;

    // No option names the broker, so `doctor` has its address from the file.
    let (address, data) = (site.address(1, Port::External), site.path("unused"));
    let settings = format!(
        "node.id=1\ndata.dir={}\nlisteners=EXTERNAL://{address}\ninter.broker.listener.name=EXTERNAL\n\
         listener.security.protocol.map=EXTERNAL:SSL,CONTROLLER:PLAINTEXT\nssl.keystore.location={store}\n\
         ssl.truststore.location={}\n",
        data.display(),
        site.path("external-ca.pem").display()
    );
    let mut doctor = kontiki();
    doctor.args(["doctor", &site.write("node.properties", &settings), "--command-config"]);
    let output = doctor
        .arg(site.path("client.properties"))
        .env_remove("KONTIKI_BOOTSTRAP")
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    for line in [format!("settings     {ENDS}"), format!("health       node 1: {ENDS}")] {
        assert!(printed.contains(&line), "{printed}");
    }

    site.write("external.pem", &site.ca.issue("external", 2100).pem());
    site.serves(1, "/v1/health", r#""conditions": []"#).await;
    site.write("controller.pem", "not a key store");
    site.serves(1, "/v1/health", "node 0: listener CONTROLLER cannot load its changed TLS stores")
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ca_that_ends_before_its_certificates_is_named() {
    let mut site = Site::prepare(&["controller", "broker"], "SSL", "PLAINTEXT");
    let mut params = request("ending", &[]);
    params.not_after = rcgen::date_time_ymd(1970, 1, 1) + until_the_end();
    site.stores("controller", &Authority::of(params));
    site.start().await;
    let text = "the CA of the TLS certificate of listener CONTROLLER expires within 5 hours";
    site.serves(1, "/v1/health", text).await;
}
