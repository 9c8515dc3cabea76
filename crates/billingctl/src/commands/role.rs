//! Checks the caller's role before a change of many invoices, so that a dry run promises nothing
//! that the node would refuse. The node checks each call again.

use billing_access::Role;
use billing_proto::v1::GetIdentityResponse;

use crate::{cluster::Cluster, failure::Problem};

const ASK_OPERATOR: &str = "nothing was recorded; ask an operator for the role that this needs";

fn has_role(caller: &GetIdentityResponse, role: Role) -> bool {
    caller.roles.iter().any(|name| name == role.as_str())
}

/// Returns a clause such as `ben has reader,clerk`.
fn held_roles(caller: &GetIdentityResponse) -> String {
    let name = match caller.name.as_str() {
        "" => "a caller without a token",
        name => name,
    };
    format!("{name} has {}", caller.roles.join(","))
}

/// The least role that a change of invoices needs. A clerk and an operator may make each.
#[derive(Clone, Copy)]
pub enum Needed {
    Clerk,
    Gate,
}

/// Refuses the dry run of a change that the node would refuse for the caller's role.
pub async fn check_dry_run(cluster: &Cluster, needed: Needed) -> Result<(), Problem> {
    let caller = cluster.client().await?.identity().await?;
    let has = |role| has_role(&caller, role);
    let (is_gate_enough, needed) = match needed {
        Needed::Clerk => (false, "clerk or operator"),
        Needed::Gate => (true, "clerk, operator or gate"),
    };
    // The node takes these changes from a gate only with a token or a certificate.
    let may_as_gate = is_gate_enough && has(Role::Gate) && !caller.name.is_empty();
    if !caller.roles_checked || has(Role::Operator) || has(Role::Clerk) || may_as_gate {
        return Ok(());
    }
    let what = format!("this needs the role {needed}; {}", held_roles(&caller));
    Err(Problem::failed(what, ASK_OPERATOR))
}

/// Refuses a caller that may not record the lines of an export, or, with `has_period`, may not end
/// attempts.
pub fn check_export(caller: &GetIdentityResponse, has_period: bool) -> Result<(), Problem> {
    let has = |role| has_role(caller, role);
    if !caller.roles_checked || has(Role::Operator) {
        return Ok(());
    }
    let held = held_roles(caller);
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
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_role_gets_as_far_as_the_node_would_let_it() {
        for (roles, has_period, refusal) in [
            ("reader,worker,gate,operator", true, None),
            ("reader,clerk", false, None),
            ("reader,charger", false, None),
            ("reader,worker,gate", false, None),
            ("reader,gate", false, Some("the role clerk")),
            ("reader,clerk", true, Some("--complete-since")),
            ("reader,charger", true, Some("--complete-since")),
        ] {
            let caller = GetIdentityResponse {
                name: "ben".to_owned(),
                roles: roles.split(',').map(str::to_owned).collect(),
                roles_checked: true,
            };
            let checked = check_export(&caller, has_period).map_err(Problem::what);
            match (checked, refusal) {
                (Ok(()), None) => {}
                (Err(what), Some(words)) if what.contains(words) => {}
                (checked, _) => panic!("{roles}: {checked:?}"),
            }
        }
    }
}
