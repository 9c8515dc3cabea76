//! Tokens and CAs change after `cluster setup`. A machine that comes later must not bring the old
//! ones back.

use anyhow::Result;

use crate::shared::machines::{
    BOOTSTRAP, CA, FIRST_START, JOIN, Site, TOKENS, change_access, whoami,
};

/// A node on machine 1, whose tokens and CAs have changed since the setup.
async fn changed_site() -> Result<Site> {
    let site = Site::new(1, &[1], &[], &[], "")?;
    site.check(&format!("1$ {FIRST_START} {BOOTSTRAP} => 0"))?;
    change_access(&site).await?;
    Ok(site)
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_does_not_join_with_a_revoked_token_or_a_ca_that_the_cluster_lacks() -> Result<()> {
    let mut site = changed_site().await?;
    site.add_machine("--node 2=$NETWORK.2")?;
    let join = format!("billingd {JOIN} --config $ROOT/etc/billingd/billingd.toml");
    let fetch = "billingctl cluster fetch-access --dir";
    let ana = whoami(2, "setup/ana.token");
    site.check(&format!(
        "2$ cp $ROOT/bundle/billingd/* $ROOT/etc/billingd; {join} => 9 => of ana (operator) => fetch-access
         desk$ {fetch} 2/etc/billingd --token-file cy.token => 2 => need the role operator or node
         desk$ unset BILLINGCTL_CACERT BILLINGCTL_CERT BILLINGCTL_KEY; {fetch} 2/etc/billingd => 2 => only over TLS
         desk$ cmp setup/ca.crt 2/etc/billingd/ca.crt => 0
         desk$ {fetch} 2/etc => 2 => has neither
         desk$ {fetch} 2/etc/billingd => 0 => removed => of ana => added => of cy (clerk) => CA
         desk$ {fetch} 2/etc/billingd => 0 => up to date
         desk$ billingctl cluster init-tls --dir retired --node 1=$NETWORK.1 => 0
         2$ cat retired/ca.crt >>{CA}; {join} => 9 => would accept CA
         desk$ [ $(billingctl cluster members -o name | wc -l) = 1 ] => 0
         2$ rm -r $ROOT/bundle; billingd-first-start {JOIN} => 0 => removed
         desk$ {ana} => 2 => does not know the bearer token
         desk$ billingctl doctor => 0 => the same tokens and CAs on nodes 1 and 2"
    ))
}

#[tokio::test]
#[ignore = "long"]
async fn a_new_voter_and_a_new_standby_get_the_present_tokens_and_cas() -> Result<()> {
    let mut site = changed_site().await?;
    site.add_machine("--node 2=$NETWORK.2")?;
    site.add_machine("--standby 3=$NETWORK.3")?;
    site.check(&format!(
        "2$ {FIRST_START} join --cluster 127.0.0.1:1 --replaces 2 => 2 => accepts no token yet
         2$ [ ! -s {TOKENS} ] => 0
         2$ {FIRST_START} {JOIN} --voter --allow-even => 0 => of ana (operator)
         2$ [ ! -e {TOKENS}.unchecked ] => 0
         3$ {FIRST_START} {JOIN} => 0
         desk$ billingctl doctor => 0 => the same tokens and CAs on nodes 1, 2 and 3"
    ))?;
    for machine in [2, 3] {
        let ana = whoami(machine, "setup/ana.token");
        let cy = whoami(machine, "cy.token");
        site.check(&format!(
            "desk$ {ana} => 2 => does not know the bearer token
             desk$ {cy} => 0 => reader,clerk"
        ))?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn doctor_names_a_token_and_a_ca_that_only_the_standby_still_accepts() -> Result<()> {
    let mut site = changed_site().await?;
    site.add_machine("--standby 2=$NETWORK.2")?;
    site.check(&format!(
        "2$ {FIRST_START} {JOIN} => 0
         1$ billingctl token revoke --hashes {TOKENS} --name cy; cp setup/ca.crt {CA} => 0"
    ))?;
    let differ = "(billingctl doctor || true) | grep 'the tokens differ.*the CAs differ'";
    site.eventually(0, differ).await?;
    let reader = "billingctl --token-file setup/prometheus.token doctor";
    site.check(&format!(
        "desk$ billingctl doctor => 1 => FAIL  access => of cy (clerk) only on node 2
         desk$ {reader} => 1 => the tokens differ: digest => only on node 1
         desk$ ! ({reader} || true) | grep clerk => 0
         desk$ mkdir kept; cp 2/etc/billingd/tokens 2/etc/billingd/ca.crt kept => 0
         desk$ billingctl cluster fetch-access --dir kept => 0 => the nodes differ => of cy
         desk$ cmp kept/tokens 1/etc/billingd/tokens; cmp kept/ca.crt setup/ca.crt => 0"
    ))
}

#[tokio::test]
#[ignore = "long"]
async fn a_restore_on_a_new_machine_accepts_no_token_of_its_bundle() -> Result<()> {
    let mut site = changed_site().await?;
    site.add_machine("--node 2=$NETWORK.2")?;
    let restore = format!("{FIRST_START} restore backup");
    let ana = whoami(2, "setup/ana.token");
    site.check(&format!(
        "desk$ billingctl cluster backup --out backup => 0
         1$ systemctl stop billingd => 0
         2$ {restore} => 0 => accepts no token yet
         desk$ {ana} => 2 => does not know the bearer token
         desk$ billingctl --endpoints $NETWORK.2:7101 whoami => 0 => operator
         2$ billingctl token revoke --hashes {TOKENS}.unchecked --name ana => 0
         2$ mv {TOKENS}.unchecked {TOKENS} => 0"
    ))?;
    site.eventually(0, &whoami(2, "setup/prometheus.token"))
        .await
}
