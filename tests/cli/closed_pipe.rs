//! What `billingctl` does when the reader of its output has left, as `| head` does.

use crate::{
    run::{Terminal, run_billingctl},
    script::Script,
};

#[test]
fn a_closed_pipe_stops_a_stream_and_hides_no_verdict() {
    let healthy = Script::three_nodes();
    let not_ready = Script {
        not_ready_answers: u64::MAX,
        ..Script::three_nodes()
    };
    let terminal = Terminal {
        // A charge of inv-2 may have taken the money too.
        stdin: b"invoice_id,reference\ninv-2,transfer 2\n".to_vec(),
        stdout_closed: true,
        ..Terminal::default()
    };
    for (script, command, code) in [
        (&healthy, "invoice paid --file - --yes", 3),
        (&not_ready, "doctor", 1),
        (&healthy, "invoice generate 1000000000", 0),
    ] {
        let words: Vec<&str> = command.split(' ').collect();
        let result = run_billingctl(script, &terminal, &words);
        assert_eq!(result.code, code, "{command}: {}", result.stderr);
    }
}
