//! The token file, the callers that it proves, their sessions, and the operator token.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::sync::Arc;

use anyhow::Result;
use billing_access::{
    Access, Identity, OperatorListener, OperatorNet, OperatorToken, Principal, Role, TokenFile,
    TokenFileError, UnknownToken,
};
use billing_env::{Env, RealRandom};

fn create(file: &mut TokenFile, name: &str) -> String {
    let identity = Identity::new(name, [Role::Worker]).expect("a short name");
    file.create(identity, &RealRandom).0
}

fn bearer(access: &Access, token: &str) -> Result<Arc<Principal>, UnknownToken> {
    access.identify(None, Some(format!("Bearer {}", token.trim()).as_bytes()))
}

#[test]
fn a_file_of_version_1_proves_the_token_and_not_its_hash() -> Result<()> {
    let abc = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    let text = format!("billingd-tokens 1\r\n# a comment\nsha256:{abc} gate,worker Ana Lima\n");
    let access = Access::new(text.parse()?, None);
    let ana = bearer(&access, "abc")?;
    assert_eq!(ana.identity().map(Identity::name), Some("Ana Lima"));
    assert_eq!(Role::list(ana.roles()), "reader,worker,gate");
    assert!(bearer(&access, abc).is_err());
    assert!(access.identify(None, Some(b"Digest abc")).is_err());
    assert!(access.identify(None, None)?.roles().is_empty());

    for (wrong, why) in [
        (text.replace("tokens 1", "tokens 2"), "begins with"),
        (text.replace("gate", "admin"), "line 3: a role is"),
        (text.replace("ba78", ""), "line 3: expected"),
        (format!("{text}sha256:{abc} operator ben"), "line 4"),
    ] {
        let error = wrong.parse::<TokenFile>().expect_err(&wrong);
        assert!(error.to_string().contains(why), "{error}");
    }
    Ok(())
}

#[test]
#[ignore = "needs root"]
fn concurrent_edits_keep_all_tokens_the_owner_the_mode_and_the_link() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let path = folder.path().join("tokens");
    let link = folder.path().join("link");
    fs::write(&path, "")?;
    symlink(&path, &link)?;
    fs::set_permissions(&path, Permissions::from_mode(0o640))?;
    // Without root the rest still runs, with this user as the owner.
    let _ = billing_testkit::require("root", chown(&path, Some(1), Some(2)).is_ok());
    let rights = || fs::metadata(&path).map(|file| (file.uid(), file.gid(), file.mode()));
    let before = rights()?;
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| TokenFile::edit(&link, |file| create(file, "ana")));
        }
    });
    let fill = |file: &mut TokenFile| (0..15_000).for_each(|_| drop(create(file, "ana")));
    assert!(matches!(
        TokenFile::edit(&link, fill),
        Err(TokenFileError::Full)
    ));
    assert_eq!(TokenFile::read(&path)?.entries.len(), 8);
    assert_eq!(rights()?, before);
    Ok(())
}

#[test]
fn a_reload_revokes_only_removed_and_changed_tokens() -> Result<()> {
    let mut file = TokenFile::default();
    let tokens = ["kept", "changed", "removed"].map(|name| create(&mut file, name));
    let access = Access::new(file.clone(), None);
    let callers = tokens.map(|token| bearer(&access, &token).expect("it is in the file"));
    let revoked = || {
        callers
            .each_ref()
            .map(|caller| caller.revoked().is_some_and(|signal| signal.is_cancelled()))
    };
    file.entries.pop();
    file.entries[1].identity = Identity::new("changed", [Role::Reader])?;
    access.set_tokens(file);
    assert_eq!(revoked(), [false, true, true]);
    access.set_tokens(TokenFile::default());
    assert_eq!(revoked(), [true; 3]);
    Ok(())
}

#[test]
fn no_id_leads_to_the_session_of_another_caller() -> Result<()> {
    let mut file = TokenFile::default();
    let tokens = ["ana", "ben"].map(|name| create(&mut file, name));
    let access = Access::new(file, None);
    let ana = bearer(&access, &tokens[0])?;
    let ben = bearer(&access, &tokens[1])?;
    // Sessions must survive an upgrade.
    assert_eq!(
        hex::encode(ana.session([0; 16])),
        "374708fff7719dd5979e24d4b96f58da"
    );

    let folder = tempfile::tempdir()?;
    let access = Access::operator_only(&OperatorToken::open(folder.path(), &RealRandom)?);
    let token = fs::read_to_string(folder.path().join("operator-token"))?;
    let operator = bearer(&access, &token)?;
    let anonymous = access.identify(None, None)?;
    assert_eq!(anonymous.session([7; 16]), [7; 16]);

    for (owner, other) in [
        (&ana, &ben),
        (&operator, &anonymous),
        (&anonymous, &operator),
    ] {
        let id = owner.session([7; 16]);
        assert_eq!(owner.session(id), id);
        assert!(owner.owns(&id) && !other.owns(&id));
        assert!(!owner.owns(&other.session(id)));
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_program_presents_only_a_token_file_of_the_nodes_user() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let path = folder.path().join("operator-token");
    let moved = folder.path().join("moved");
    let token = OperatorToken::open(folder.path(), &RealRandom)?;
    let env = OperatorNet::around(&Env::real());
    let port = env.net.listen("127.0.0.1:0").await?;
    let listener = OperatorListener::bind(port.local_addr()?)?;
    let address = format!("localhost:{}", port.local_addr()?.port());
    // `None`: the program sent nothing.
    let is_proved = async || {
        let node = async {
            let (mut stream, port) = listener.accept().await?;
            token.check(&mut stream, port).await
        };
        let (origin, connected) = tokio::join!(node, env.net.connect(&address));
        assert!(connected.is_ok());
        origin.ok().map(|origin| origin.certificate.is_some())
    };
    assert_eq!(is_proved().await, Some(true));

    fs::rename(&path, &moved)?;
    symlink(&moved, &path)?;
    assert_eq!(is_proved().await, None, "a link");
    fs::remove_file(&path)?;
    fs::write(&path, "another secret")?;
    assert_eq!(is_proved().await, None, "no token");
    fs::write(&path, create(&mut TokenFile::default(), "ana"))?;
    assert_eq!(is_proved().await, Some(false), "a wrong token");
    if billing_testkit::require("root", chown(&path, Some(1), None).is_ok()) {
        assert_eq!(is_proved().await, None, "another owner");
    }
    Ok(())
}
