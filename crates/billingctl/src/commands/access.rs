//! Asks the nodes for the tokens and CAs that they accept, for `doctor` and for `billingctl cluster
//! fetch-access`, which updates the files in a folder.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use billing_access::{TokenEntry, TokenFile, fingerprint};
use billing_proto::v1::GetAccessResponse;
use futures::future::join_all;
use rustls::pki_types::{CertificateDer, pem::PemObject};

use super::{
    certificates::{read, write},
    context::Context,
};
use crate::{
    cluster::Cluster,
    doctor::access::Answers,
    failure::{Exit, Problem, one_line},
    output::access::Change,
    survey::Survey,
};

const TOKENS: &str = "tokens";
const AUTHORITIES: &str = "ca.crt";
/// A line of PEM has 64 characters of base64.
const PEM_LINE_BYTES: usize = 48;

/// Asks each member that has answered the survey.
pub async fn ask_members(cluster: &Cluster, survey: &Survey) -> Answers {
    let members: BTreeSet<u64> = survey.members().iter().map(|one| one.node_id).collect();
    let ledger = survey.best().map(|best| &best.status.ledger_id);
    let addresses: BTreeMap<u64, &str> = survey
        .answers()
        .filter(|(_, answer)| Some(&answer.status.ledger_id) == ledger)
        .map(|(asked, answer)| (answer.status.node_id, asked.address.as_str()))
        .filter(|(node, _)| members.contains(node))
        .collect();
    let answers = addresses
        .into_iter()
        .map(async |(node, address)| (node, ask(cluster, address).await));
    join_all(answers).await.into_iter().collect()
}

async fn ask(cluster: &Cluster, address: &str) -> Result<GetAccessResponse, String> {
    let client = cluster.configured_client().map_err(Problem::what)?;
    let answer = client.access_of(address).await;
    answer.map_err(|failure| one_line(&failure))
}

/// Replaces `tokens` and `ca.crt` in `dir`, if it has them, and prints the changes. If the nodes
/// differ, keeps only the tokens and CAs that all of them accept: an operator may have revoked the
/// others on one node so far.
pub async fn fetch(mut context: Context<'_, '_>, dir: &Path) -> Result<Exit, Problem> {
    let has = |name| dir.join(name).exists();
    if !has(TOKENS) && !has(AUTHORITIES) {
        let what = format!("{} has neither {TOKENS} nor {AUTHORITIES}", dir.display());
        return Err(Problem::failed(what, "create each file that you need"));
    }
    // Without TLS, any program at the endpoint's address could name a CA of its own.
    if has(AUTHORITIES) && context.cluster.configured_client()?.tls().is_none() {
        let what = format!("{AUTHORITIES} is fetched only over TLS; nothing changed");
        return Err(Problem::failed(
            what,
            "pass --cacert, or set BILLINGCTL_CACERT",
        ));
    }
    let answers = present_answers(&mut context).await?;
    // A missing role must not leave one of the two files updated.
    let tokens = has(TOKENS).then(|| common_tokens(&answers)).transpose()?;
    let mut changes = Vec::new();
    if has(AUTHORITIES) {
        changes.extend(replace_authorities(dir, &common_authorities(&answers)?)?);
    }
    if let Some(tokens) = tokens {
        changes.extend(replace_tokens(dir, tokens)?);
    }
    let empty = "the files are up to date";
    context.printer().rows("changes", changes, false, empty)?;
    Ok(Exit::Done)
}

/// Returns at least one answer. Names each member without one on stderr, and says if they differ.
async fn present_answers(context: &mut Context<'_, '_>) -> Result<Vec<GetAccessResponse>, Problem> {
    let survey = Survey::take(context.cluster, &context.env).await;
    if survey.best().is_none() {
        return Err(context.cluster.no_node_answers().await);
    }
    let mut asked = ask_members(context.cluster, &survey).await;
    let mut answers = Vec::new();
    for node in survey.members().iter().map(|member| member.node_id) {
        match asked.remove(&node) {
            Some(Ok(answer)) => answers.push(answer),
            Some(Err(why)) => context.say(&format!("node {node} is left out: {why}")),
            None => context.say(&format!("node {node} is left out: it does not answer")),
        }
    }
    let versions: BTreeSet<_> = answers
        .iter()
        .map(|answer| {
            let authorities: BTreeSet<_> = answer.authorities.iter().collect();
            (&answer.tokens_digest, authorities)
        })
        .collect();
    if versions.is_empty() {
        let what = "no node tells its tokens and CAs; nothing changed";
        return Err(Problem::failed(what, "copy the files from a node"));
    }
    if versions.len() > 1 {
        context.say(
            "the nodes differ, so only tokens and CAs that all of them accept are kept: run `billingctl doctor`",
        );
    }
    Ok(answers)
}

/// Returns the items that every list has, in the order of the first list.
fn common<T: Ord>(lists: Vec<Vec<T>>) -> Vec<T> {
    let mut lists = lists.into_iter();
    let mut kept = lists.next().unwrap_or_default();
    for list in lists {
        let items: BTreeSet<T> = list.into_iter().collect();
        kept.retain(|item| items.contains(item));
    }
    kept
}

fn common_tokens(answers: &[GetAccessResponse]) -> Result<Vec<TokenEntry>, Problem> {
    let mut lists = Vec::new();
    for answer in answers {
        let text = answer.token_file.as_ref().ok_or_else(|| {
            let what = if answer.roles_checked {
                "the hashes of the tokens need the role operator or node; nothing changed"
            } else {
                "a node checks no roles, so it has no tokens; nothing changed"
            };
            Problem::failed(what, "")
        })?;
        let file = text.parse::<TokenFile>().map_err(|error| {
            let what = format!("cannot read the tokens of a node: {error}");
            Problem::failed(what, "use the billingctl of the nodes' version")
        })?;
        lists.push(file.entries);
    }
    Ok(common(lists))
}

fn common_authorities(answers: &[GetAccessResponse]) -> Result<Vec<Vec<u8>>, Problem> {
    let lists = answers.iter().map(|answer| answer.authorities.clone());
    let authorities = common(lists.collect());
    if authorities.is_empty() {
        let what = "no CA is trusted by all nodes; nothing changed";
        return Err(Problem::failed(what, "billingctl doctor"));
    }
    Ok(authorities)
}

fn replace_tokens(dir: &Path, new: Vec<TokenEntry>) -> Result<Vec<Change>, Problem> {
    let path = dir.join(TOKENS);
    let replace = |file: &mut TokenFile| {
        let changes = changes(TOKENS, &file.entries, &new, ToString::to_string);
        file.entries = new;
        changes
    };
    TokenFile::edit(&path, replace).map_err(|error| not_written(&path, &error))
}

fn replace_authorities(dir: &Path, new: &[Vec<u8>]) -> Result<Vec<Change>, Problem> {
    let old: Vec<Vec<u8>> = CertificateDer::pem_slice_iter(read(dir, AUTHORITIES)?.as_bytes())
        .flatten()
        .map(|der| der.to_vec())
        .collect();
    let changes = changes(AUTHORITIES, &old, new, |der| {
        format!("CA {}", fingerprint(der))
    });
    if !changes.is_empty() {
        let path = dir.join(AUTHORITIES);
        let text: String = new.iter().map(|der| pem(der)).collect();
        write(dir, &path, &text, 0o644, true).map_err(|error| not_written(&path, &error))?;
    }
    Ok(changes)
}

/// Lists the removed items, and then the added ones.
fn changes<T: Ord>(
    file: &'static str,
    old: &[T],
    new: &[T],
    describe: impl Fn(&T) -> String,
) -> Vec<Change> {
    let old: BTreeSet<&T> = old.iter().collect();
    let new: BTreeSet<&T> = new.iter().collect();
    let removed = old.difference(&new).map(|item| ("removed", *item));
    let added = new.difference(&old).map(|item| ("added", *item));
    removed
        .chain(added)
        .map(|(change, item)| Change {
            file,
            change,
            item: describe(item),
        })
        .collect()
}

fn pem(certificate: &[u8]) -> String {
    let lines: String = certificate
        .chunks(PEM_LINE_BYTES)
        .map(|chunk| STANDARD.encode(chunk) + "\n")
        .collect();
    format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
}

fn not_written(path: &Path, error: &dyn std::error::Error) -> Problem {
    Problem::failed(format!("cannot update {}: {error}", path.display()), "")
}
