//! The release's programs for Java.

use std::path::Path;

use anyhow::Result;
use billing_testkit::{require, require_command};

use super::{
    pages::{Suite, fill},
    shop::{Clients, Shop},
};

/// The client's only dependency, from Debian's package.
const GSON: &str = "/usr/share/java/gson.jar";
const COMPILE: &str =
    r#"javac --release 17 -encoding UTF-8 -sourcepath "$SOURCES" -d classes *.java"#;
/// Surrounds the reference's block about leases.
const REPORT: &str = r#"
import billingd.*;
import java.time.Duration;

public class Report {
    public static void main(String[] arguments) {
        try (var node = billingd.testing.Node.startNode()) {
            Client client = node.client();
            BLOCK
        }
    }
}"#;

pub async fn run(clients: Clients) -> Result<()> {
    if !require_command("javac", &["--version"]) || !require(GSON, Path::new(GSON).is_file()) {
        return Ok(());
    }
    let mut shop = Shop::start(clients, 1).await?;
    let manual = &mut shop.manual;
    let reader = &mut shop.reader;
    reader.set("SOURCES", shop.proto.join("java/src/main/java"));
    reader.set("CLASSPATH", format!("classes:{GSON}"));
    // With these flags, a short program needs less CPU time.
    reader.set(
        "JAVA_TOOL_OPTIONS",
        "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
    );
    reader.write(
        "Shop.java",
        &manual.take_all("proto/java/README.md", "java")?,
    )?;
    let monthly_run = manual.take_all("proto/java/examples/MonthlyRun.java", "java")?;
    reader.write("MonthlyRun.java", &monthly_run)?;
    let lease = manual.take_all("docs/reference/java.md", "java")?;
    reader.write("Report.java", &fill(REPORT, &[("BLOCK", &lease)])?)?;
    reader.write("monthly", "cus_42,4900,EUR,1")?;
    shop.run(COMPILE, &[]).await?;

    for _instance in 0..2 {
        shop.run("java Shop plain lost", &["plain is paid", "lost is paid"])
            .await?;
        shop.run("java MonthlyRun monthly", &["monthly is paid"])
            .await?;
    }
    shop.check_paid_once(&["plain", "lost", "monthly"]).await?;
    shop.run("java Report", &["working under token "]).await?;
    shop.close(Suite::Java).await
}
