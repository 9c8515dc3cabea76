//! A program that follows the last release's manual keeps working. These tests take that manual from
//! Git, fill its placeholders with a fake provider, and run its examples against today's nodes: with
//! today's clients, and with the release's.

mod java;
mod pages;
mod provider;
mod python;
mod rust;
mod shell;
mod shop;
mod typescript;

use anyhow::Result;

use shop::Clients;

#[tokio::test]
#[ignore = "needs Git and Python"]
async fn python_programs_run_with_todays_client() -> Result<()> {
    python::run(Clients::Today).await
}

#[tokio::test]
#[ignore = "needs Git and Python"]
async fn python_programs_run_with_the_released_client() -> Result<()> {
    python::run(Clients::Released).await
}

#[tokio::test]
#[ignore = "needs Git and Node"]
async fn typescript_programs_run_with_todays_client() -> Result<()> {
    typescript::run(Clients::Today).await
}

#[tokio::test]
#[ignore = "needs Git and Node"]
async fn typescript_programs_run_with_the_released_client() -> Result<()> {
    typescript::run(Clients::Released).await
}

#[tokio::test]
#[ignore = "needs Git and Java"]
async fn java_programs_run_with_todays_client() -> Result<()> {
    java::run(Clients::Today).await
}

#[tokio::test]
#[ignore = "needs Git and Java"]
async fn java_programs_run_with_the_released_client() -> Result<()> {
    java::run(Clients::Released).await
}

#[tokio::test]
#[ignore = "needs Git and Cargo"]
async fn rust_programs_run_with_todays_client() -> Result<()> {
    rust::run(Clients::Today).await
}

#[tokio::test]
#[ignore = "needs Git, Python and jq"]
async fn commands_run_with_todays_billingctl() -> Result<()> {
    shell::run(Clients::Today).await
}

mod old_programs {
    use anyhow::Result;

    use super::{Clients, rust, shell};

    #[tokio::test]
    #[ignore = "builds the release"]
    async fn rust_programs_run_with_the_released_client() -> Result<()> {
        rust::run(Clients::Released).await
    }

    #[tokio::test]
    #[ignore = "builds the release"]
    async fn commands_run_with_the_released_billingctl() -> Result<()> {
        shell::run(Clients::Released).await
    }
}
