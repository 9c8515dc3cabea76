//! Replaces ids in a response with the objects, as `expand[]=data.latest_charge` requests.

use serde_json::Value;

use crate::provider::Provider;

/// The most levels in one path, as Stripe documents it. Longer paths are ignored.
const DEPTH_MAX: usize = 4;

/// Expands every path. Ignores paths that lead to no id.
pub fn expand(provider: &Provider, response: &mut Value, paths: &[String]) {
    for path in paths {
        let levels: Vec<&str> = path.split('.').collect();
        if levels.len() <= DEPTH_MAX {
            expand_levels(provider, response, &levels);
        }
    }
}

fn expand_levels(provider: &Provider, value: &mut Value, levels: &[&str]) {
    match value {
        Value::Array(items) => {
            for item in items {
                expand_levels(provider, item, levels);
            }
        }
        Value::Object(fields) => {
            let Some((first, deeper)) = levels.split_first() else {
                return;
            };
            if let Some(field) = fields.get_mut(*first) {
                if let Some(object) = field.as_str().and_then(|id| provider.object(id)) {
                    *field = object;
                }
                expand_levels(provider, field, deeper);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}
