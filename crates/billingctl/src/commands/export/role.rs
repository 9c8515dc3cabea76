//! Checks the caller's role before an export is loaded, so that a dry run promises nothing that the
//! node would refuse, and a file is not recorded only in part. The node checks each call again.

use billing_access::Role;
use billing_proto::v1::GetIdentityResponse;

use crate::failure::Problem;

const ASK_OPERATOR: &str = "nothing was recorded; ask an operator for the role that this needs";

/// Refuses a caller that may not record the lines of an export, or, with `has_period`, may not end
/// attempts. `has_later_news`: the cluster has finished its upgrade to the first release that takes
/// a clerk's lines.
pub fn check(
    caller: &GetIdentityResponse,
    has_period: bool,
    has_later_news: bool,
) -> Result<(), Problem> {
    let has = |role: Role| caller.roles.iter().any(|name| name == role.as_str());
    if !caller.roles_checked || has(Role::Operator) {
        return Ok(());
    }
    let name = match caller.name.as_str() {
        "" => "a caller without a token",
        name => name,
    };
    let held = format!("{name} has {}", caller.roles.join(","));
    let may_charge = has(Role::Charger) || (has(Role::Worker) && has(Role::Gate));
    if !may_charge && !has(Role::Clerk) {
        let what = format!("this needs the role clerk, operator or charger; {held}");
        return Err(Problem::failed(what, ASK_OPERATOR));
    }
    if has_period {
        return Err(Problem::failed(
            format!(
                "--complete-since needs the role operator, because it allows new charges; {held}"
            ),
            "nothing was recorded; load the file without --complete-since and --complete-before, or \
             ask an operator to run this",
        ));
    }
    if !may_charge && !has_later_news {
        return Err(Problem::failed(
            format!("this needs the role operator until the cluster's upgrade is finished; {held}"),
            "nothing was recorded; ask an operator to load the file",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_role_gets_as_far_as_the_node_would_let_it() {
        for (roles, has_period, has_later_news, refusal) in [
            ("reader,worker,gate,operator", true, false, None),
            ("reader,clerk", false, true, None),
            ("reader,charger", false, false, None),
            ("reader,worker,gate", false, true, None),
            ("reader,gate", false, true, Some("the role clerk")),
            ("reader,clerk", true, true, Some("--complete-since")),
            ("reader,charger", true, true, Some("--complete-since")),
            ("reader,clerk", false, false, Some("upgrade")),
        ] {
            let caller = GetIdentityResponse {
                name: "ben".to_owned(),
                roles: roles.split(',').map(str::to_owned).collect(),
                roles_checked: true,
            };
            let checked = check(&caller, has_period, has_later_news).map_err(Problem::what);
            match (checked, refusal) {
                (Ok(()), None) => {}
                (Err(what), Some(words)) if what.contains(words) => {}
                (checked, _) => panic!("{roles}: {checked:?}"),
            }
        }
    }
}
