//! Injects faults into requests: delays, lost responses, errors and declines. All random choices
//! come from one seeded generator, so a run can be repeated. The books (the charges of each
//! invoice) are always correct.

use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// The faults to inject. The comments are also the help of `billing-sandbox`. `Default` injects
/// none. A share is a probability from 0.0 to 1.0, and applies to POST requests only.
#[derive(Clone, Debug, PartialEq, clap::Args)]
#[command(next_help_heading = "Faults")]
pub struct Faults {
    /// Delay before a request is executed: 50, or a range such as 20..200.
    #[arg(long, default_value = "0", value_name = "MS", value_parser = parse_range)]
    pub delay_ms: RangeInclusive<u64>,
    /// Further delay before a PaymentIntent is confirmed, which stands for the customer's bank.
    #[arg(long, default_value = "0", value_name = "MS", value_parser = parse_range)]
    pub confirm_delay_ms: RangeInclusive<u64>,
    /// Delay between the execution and the response.
    #[arg(long, default_value = "0", value_name = "MS", value_parser = parse_range)]
    pub reply_delay_ms: RangeInclusive<u64>,
    /// Execute every N-th POST and lose its response; 0 for none.
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub lose_reply_every: u64,
    /// Execute this share of POSTs and lose their responses.
    #[arg(long, default_value = "0", value_name = "0..1", value_parser = parse_share)]
    pub lose_reply_share: f64,
    // The idempotency key stores the response of the next three faults.
    /// Respond 500 to this share of POSTs without executing them.
    #[arg(long, default_value = "0", value_name = "0..1", value_parser = parse_share)]
    pub error_before_share: f64,
    /// Execute this share of POSTs and respond 500.
    #[arg(long, default_value = "0", value_name = "0..1", value_parser = parse_share)]
    pub error_after_share: f64,
    /// Respond 500 to this share of POSTs and execute them later.
    #[arg(long, default_value = "0", value_name = "0..1", value_parser = parse_share)]
    pub complete_late_share: f64,
    /// How much later.
    #[arg(long, default_value_t = 1_000, value_name = "MS")]
    pub complete_late_ms: u64,
    /// Execute this share of POSTs and respond with a body that is not JSON.
    #[arg(long, default_value = "0", value_name = "0..1", value_parser = parse_share)]
    pub garble_share: f64,
    /// Decline this share of confirmations and direct charges, with any card.
    #[arg(long, default_value = "0", value_name = "0..1", value_parser = parse_share)]
    pub decline_share: f64,
    /// Ignore idempotency keys.
    #[arg(long)]
    pub ignore_keys: bool,
    /// Do not store declines under their idempotency key: a repeated request is executed again.
    #[arg(long)]
    pub forget_declines: bool,
    /// Requests per second that each account may send before it gets a 429; 0 for no limit.
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub rate: u64,
    /// Enforce Stripe's rate limits instead: 100 requests per second with a live key, 25 with a test
    /// key, and 25 to each endpoint.
    #[arg(long, conflicts_with = "rate")]
    pub stripe_limits: bool,
    /// Refuse all requests: 401 (expired key), 403 (missing permission), 429 (rate limit) or lock
    /// (429 for a locked object); 0 for none.
    #[arg(long, default_value = "0", value_name = "STATUS")]
    pub refuse_all: RefuseAll,
    /// Refuse searches: 400 (the account has none), 403 (missing permission) or 500; 0 for none.
    #[arg(long, default_value_t = 0, value_name = "STATUS")]
    pub refuse_search: u64,
    /// The Retry-After header of a 429, in seconds; 0 for no header.
    #[arg(long, default_value_t = 1, value_name = "S")]
    pub retry_after_s: u64,
}

/// The response to every request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RefuseAll {
    /// Requests are executed.
    #[default]
    No,
    /// 401: the API key has expired.
    KeyExpired,
    /// 403: the restricted key lacks the permission.
    NotPermitted,
    /// 429: too many requests.
    RateLimited,
    /// 429: another request holds a lock.
    Locked,
}

impl RefuseAll {
    /// The value of `--refuse-all`.
    pub fn as_str(self) -> &'static str {
        match self {
            RefuseAll::No => "0",
            RefuseAll::KeyExpired => "401",
            RefuseAll::NotPermitted => "403",
            RefuseAll::RateLimited => "429",
            RefuseAll::Locked => "lock",
        }
    }
}

impl FromStr for RefuseAll {
    type Err = String;

    fn from_str(text: &str) -> Result<RefuseAll, String> {
        match text {
            "0" => Ok(RefuseAll::No),
            "401" => Ok(RefuseAll::KeyExpired),
            "403" => Ok(RefuseAll::NotPermitted),
            "429" => Ok(RefuseAll::RateLimited),
            "lock" => Ok(RefuseAll::Locked),
            _ => Err(format!("`{text}` is none of 0, 401, 403, 429 and lock")),
        }
    }
}

impl Default for Faults {
    fn default() -> Self {
        Faults {
            delay_ms: 0..=0,
            confirm_delay_ms: 0..=0,
            reply_delay_ms: 0..=0,
            lose_reply_every: 0,
            lose_reply_share: 0.0,
            error_before_share: 0.0,
            error_after_share: 0.0,
            complete_late_share: 0.0,
            complete_late_ms: 1_000,
            garble_share: 0.0,
            decline_share: 0.0,
            ignore_keys: false,
            forget_declines: false,
            rate: 0,
            stripe_limits: false,
            refuse_all: RefuseAll::No,
            refuse_search: 0,
            retry_after_s: 1,
        }
    }
}

/// Parses `20` or `20..200`, in milliseconds, up to an hour.
pub fn parse_range(text: &str) -> Result<RangeInclusive<u64>, String> {
    const HOUR_MS: u64 = 3_600_000;
    let (low, high) = text.split_once("..").unwrap_or((text, text));
    let bound = |part: &str| {
        part.trim_start_matches('=')
            .parse::<u64>()
            .ok()
            .filter(|ms| *ms <= HOUR_MS)
    };
    match (bound(low), bound(high)) {
        (Some(low), Some(high)) if low <= high => Ok(low..=high),
        _ => Err(format!(
            "`{text}` is neither a number of milliseconds up to {HOUR_MS} nor a range like 20..200"
        )),
    }
}

/// Parses a probability from 0 to 1.
pub fn parse_share(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(share) if (0.0..=1.0).contains(&share) => Ok(share),
        _ => Err(format!("`{text}` is not a number from 0 to 1")),
    }
}

/// The faults of one POST.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PostFaults {
    pub error_before: bool,
    pub error_after: bool,
    pub lose_reply: bool,
    pub garble: bool,
    pub complete_late: bool,
}

/// Draws faults and ids.
pub struct FaultGenerator {
    random: StdRng,
    posts: u64,
}

impl FaultGenerator {
    pub fn new(seed: u64) -> FaultGenerator {
        FaultGenerator {
            random: StdRng::seed_from_u64(seed),
            posts: 0,
        }
    }

    /// Counts one more POST, and draws its faults.
    pub fn faults_of_next_post(&mut self, faults: &Faults) -> PostFaults {
        self.posts += 1;
        PostFaults {
            error_before: self.happens(faults.error_before_share),
            error_after: self.happens(faults.error_after_share),
            lose_reply: (faults.lose_reply_every > 0
                && self.posts.is_multiple_of(faults.lose_reply_every))
                || self.happens(faults.lose_reply_share),
            garble: self.happens(faults.garble_share),
            complete_late: self.happens(faults.complete_late_share),
        }
    }

    /// Returns true with the probability `share`.
    pub fn happens(&mut self, share: f64) -> bool {
        // Draws nothing for a share of 0, so switching on one fault does not change when the others
        // happen.
        share > 0.0 && self.random.random_bool(share.min(1.0))
    }

    /// Draws a delay from `range`, which is in milliseconds. Does not sleep.
    pub fn pause(&mut self, range: &RangeInclusive<u64>) -> Duration {
        let low = *range.start();
        let high = *range.end();
        if low >= high {
            Duration::from_millis(low)
        } else {
            Duration::from_millis(self.random.random_range(low..=high))
        }
    }

    /// Sixteen random letters and digits for an id.
    pub fn random_id(&mut self) -> String {
        const ALPHABET: &[u8] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
        (0..16)
            .map(|_| char::from(ALPHABET[self.random.random_range(0..ALPHABET.len())]))
            .collect()
    }
}
