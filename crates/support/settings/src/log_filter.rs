//! Checks the setting `log`, which all programs share.

const LEVELS: [&str; 6] = ["error", "warn", "info", "debug", "trace", "off"];

/// Refuses a filter that has no level for all modules. `tracing` takes any other word for a module's
/// name, so `warning` would hide even errors. The caller checks the rest of the syntax.
pub fn log_filter(text: &str) -> Result<String, String> {
    let is_level = |part: &str| LEVELS.iter().any(|level| level.eq_ignore_ascii_case(part));
    if text.split(',').any(is_level) {
        return Ok(text.to_owned());
    }
    Err(format!(
        "`{text}` has no level for the whole log: write one of {}, and then any modules, as in \
         warn,h2=off",
        LEVELS.join(", ")
    ))
}
