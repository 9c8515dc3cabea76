//! Shows the questions of `source init`: one at a time in a terminal, or all in a printed form.
//! `Context::say` and `Problem` escape every control character, so a value stays text.

use std::io::{BufRead, BufReader, Read};

use billing_source::{Answer, Gap, Question, Round, Setting};

use crate::{commands::context::Context, text::counted};

/// Bytes of one reply. The terminal's own limit is no higher.
const REPLY_BYTES_MAX: u64 = 4096;
/// Offers of one answer in the printed form.
const PRINTED_OFFERS_MAX: usize = 6;

/// The operator's answer to one question, with all its values.
pub struct Reply {
    /// The position among the question's answers.
    pub position: usize,
    pub added: Vec<Setting>,
    pub withdrawn: Vec<Setting>,
}

/// Returns the printed form of a round. Only the questions have numbers.
pub fn printed(round: &Round) -> Vec<String> {
    let mut lines = Vec::new();
    for (question, number) in round.first.iter().zip(1..) {
        lines.push(format!("{number}. {}", question.headline()));
        let mut last_offers = None;
        for answer in &question.answers {
            lines.push(format!("     {answer}"));
            let Some(gap) = answer.gap.as_ref().filter(|gap| !gap.is_list) else {
                continue;
            };
            let labels = gap.offers.iter().map(|offer| &*offer.label);
            let more = (gap.offers.len() > PRINTED_OFFERS_MAX).then_some("...");
            let labels: Vec<_> = labels.take(PRINTED_OFFERS_MAX).chain(more).collect();
            if !labels.is_empty() && last_offers.as_ref() != Some(&labels) {
                lines.push(format!("       {}: {}", gap.placeholder, labels.join(", ")));
                last_offers = Some(labels);
            }
        }
    }
    if !round.later.is_empty() {
        let later = counted(round.later.len() as u64, "further question");
        lines.push(format!("The next run has {later}."));
    }
    if !round.listed.is_empty() {
        lines.push("The file does not read these either. They seem to matter less:".to_owned());
        let entries = round.listed.iter();
        lines.extend(entries.map(|entry| format!("   - {}", entry.finding)));
        lines.push(format!("     {}", round.dismissal()));
        lines.push("     one does: --only, --skip, --deduct or --add with its name".to_owned());
    }
    lines
}

/// Asks until the operator has chosen a whole answer. Returns `None` if the input has ended.
pub fn ask(context: &mut Context<'_, '_>, question: &Question) -> Option<Reply> {
    context.say("");
    context.say(&question.headline());
    loop {
        for (answer, number) in question.answers.iter().zip(1..) {
            let more = if answer.gap.is_some() { " ..." } else { "" };
            context.say(&format!("  {number}) {}{more}", answer.label));
        }
        let count = question.answers.len();
        let line = read(context, &format!("Answer [1-{count}]:"))?;
        let position = line.parse::<usize>().ok().and_then(|n| n.checked_sub(1));
        let Some(position) = position.filter(|position| *position < count) else {
            continue;
        };
        let answer = &question.answers[position];
        let value = match &answer.gap {
            Some(gap) => fill(context, gap)?,
            None => Some(String::new()),
        };
        if let Some(value) = value {
            return Some(reply(position, answer, &value));
        }
    }
}

/// Shows the list. The operator dismisses it, or answers the question about one entry. Returns
/// `None` if the input has ended.
pub fn ask_about_list(context: &mut Context<'_, '_>, round: &Round) -> Option<Reply> {
    context.say("");
    context.say("The file does not read these either. They seem to matter less:");
    for (position, entry) in round.listed.iter().enumerate() {
        context.say(&format!("  {}) {}", letters(position), entry.finding));
    }
    let dismissal = round.dismissal();
    context.say(&format!("  1) {}", dismissal.label));
    loop {
        let line = read(context, "Answer 1, or the letter of one that does:")?;
        if line == "1" {
            return Some(reply(0, &dismissal, ""));
        }
        if let Some(entry) = picked(&round.listed, &line) {
            return ask(context, entry);
        }
    }
}

fn reply(position: usize, answer: &Answer, value: &str) -> Reply {
    Reply {
        position,
        added: answer.completed(value),
        withdrawn: answer.withdrawn.clone(),
    }
}

/// Returns the value for a gap, or `None` if the input has ended. An empty line returns
/// `Some(None)`, and leads back to the answers.
///
/// Offers have letters, because a number could be taken for the value of a status.
fn fill(context: &mut Context<'_, '_>, gap: &Gap) -> Option<Option<String>> {
    if gap.offers.is_empty() {
        let line = read(context, &format!("{}:", gap.placeholder))?;
        return Some((!line.is_empty()).then_some(line));
    }
    for (position, offer) in gap.offers.iter().enumerate() {
        context.say(&format!("  {}) {}", letters(position), offer.label));
    }
    let prompt = if gap.is_list {
        "Letters, such as a,c:"
    } else {
        "Letter:"
    };
    loop {
        let line = read(context, prompt)?;
        let values: Option<Vec<_>> = line
            .split([',', ' '])
            .filter(|word| !word.is_empty())
            .map(|word| Some(&*picked(&gap.offers, word)?.value))
            .collect();
        match values {
            Some(values) if values.is_empty() => return Some(None),
            Some(values) if gap.is_list || values.len() == 1 => {
                return Some(Some(values.join(",")));
            }
            Some(_) | None => {}
        }
    }
}

/// Returns `a` to `z`, then `aa` and so on, as a spreadsheet names its columns.
fn letters(position: usize) -> String {
    let last = char::from(b'a' + (position % 26) as u8);
    match position / 26 {
        0 => last.to_string(),
        rest => format!("{}{last}", letters(rest - 1)),
    }
}

fn picked<'e, T>(entries: &'e [T], word: &str) -> Option<&'e T> {
    let position = (0..entries.len()).find(|at| letters(*at).eq_ignore_ascii_case(word))?;
    entries.get(position)
}

/// Returns the next line without its outer spaces, or `None` if the input has ended.
fn read(context: &mut Context<'_, '_>, prompt: &str) -> Option<String> {
    write!(context.streams.stderr, "{prompt} ").ok()?;
    context.streams.stderr.flush().ok()?;
    // A larger buffer would drop the lines that the operator has typed ahead.
    let input = (&mut *context.streams.stdin).take(REPLY_BYTES_MAX);
    let mut line = Vec::new();
    BufReader::with_capacity(1, input)
        .read_until(b'\n', &mut line)
        .ok()?;
    let line = line.strip_suffix(b"\n")?;
    Some(String::from_utf8_lossy(line).trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_go_on_after_z() {
        assert_eq!([0, 25, 26, 52].map(letters), ["a", "z", "aa", "ba"]);
    }
}
