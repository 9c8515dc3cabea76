package billingd;

import java.time.Duration;

/**
 * Runs the application's function under a permission, and reports its outcome. A lost lease does
 * not stop the function, because its request may be on its way. No interrupt stops the report.
 */
final class Attempt {
    private final Nodes nodes;
    private final RunningCharges running;
    private final ChargeRequest request;
    private final Permission permission;
    private final String key;
    private final String token;
    private final Renewals renewals;
    private SendOutcome outcome = notStarted("the function has not started");
    /** The payment of a {@link Failed} that is reported as a decline, or null. */
    private String failedPaymentId;

    Attempt(Nodes nodes, RunningCharges running, ChargeRequest request, Json begin, Reply granted) {
        this.nodes = nodes;
        this.running = running;
        this.request = request;
        this.permission = new Permission(begin, granted.body(), granted.sentAt());
        this.key = granted.body().text("key");
        this.token = granted.body().text("token");
        this.renewals = new Renewals(nodes, request.invoiceId(), granted);
    }

    /** Returns the response to the report, before which it calls {@code afterSend}. */
    Json run(ChargeFunction send, Runnable afterSend) throws Exception {
        try {
            renewals.scheduleNext();
            try {
                sendIfAllowed(send);
            } finally {
                permission.end();
                renewals.stop();
                afterSend.run();
            }
        } catch (Throwable failure) {
            try {
                report();
            } catch (NotReported notReported) {
                failure.addSuppressed(notReported);
            }
            throw failure;
        }
        return report();
    }

    SendOutcome outcome() {
        return outcome;
    }

    private void sendIfAllowed(ChargeFunction send) throws Exception {
        Threads.refuseIfInterrupted();
        refuseTooMuch();
        if (running.isStopped()) {
            outcome = notStarted("the client was stopped");
            return;
        }
        boolean hasLostLease = request.lease() != null && request.lease().lost();
        if (hasLostLease || renewals.hasLeaseEnded() || !permission.maySend()) {
            outcome = notStarted("the permission came too late");
            return;
        }
        outcome = new Unknown("the function has returned no outcome");
        try {
            noteReturned(send.send(permission));
        } catch (Throwable failure) {
            // Only the class's name, because an exception's text can contain a secret.
            outcome = new Unknown("the function has thrown " + failure.getClass().getName());
            Threads.keepInterrupt(failure);
            throw failure;
        }
    }

    /** A node of version 0.8 does not know {@code atMostMinor}, and can permit the whole total. */
    private void refuseTooMuch() {
        if (request.allows(permission.amountMinor())) {
            return;
        }
        outcome = new NotSent("the permission is above at_most_minor");
        String why = "the cluster has ignored atMostMinor, so nothing was sent: upgrade all its"
                + " nodes to version 0.9 or later";
        throw new Refused("UNIMPLEMENTED", new Json().put("detail", why));
    }

    private void noteReturned(SendOutcome returned) {
        if (returned == null) {
            return;
        }
        if (!isPayment(returned) && Thread.currentThread().isInterrupted()) {
            // The function may have caught the interrupt while its request was on its way.
            outcome = new Unknown("the function was interrupted");
            return;
        }
        if (returned instanceof NoAnswer noAnswer && hasSentWrongName()) {
            outcome = new Unknown(noAnswer.detail());
            return;
        }
        if (returned instanceof Failed failed) {
            outcome = new Declined(failed.code(), failed.retryIn(), failed.never());
            failedPaymentId = Wire.id(failed.paymentId());
            return;
        }
        outcome = returned;
        if (returned instanceof Charged charged
                && charged.amountMinor() != null
                && charged.amountMinor() <= 0) {
            outcome = new Unknown("the payment " + charged.paymentId() + " has no positive amount");
            Log.warn("attempt %s is reported as %s", key, outcome);
        }
    }

    private Json report() {
        RunningCharges.Work work = running.addReport();
        try {
            request.endLease();
            boolean hasSentWrongName = hasSentWrongName();
            if (hasSentWrongName) {
                Log.warn(
                        "no look-up can find attempt %s: send the reference with"
                                + " sendsReference(true), and the key without it",
                        key);
            }
            Json report = Wire.outcome(outcome)
                    .put("key", key)
                    .put("token", token)
                    .put("function_ended", !(outcome instanceof Unknown) && !hasSentWrongName);
            if (failedPaymentId != null) {
                report.put("payment_id", failedPaymentId);
            }
            Duration first = Deadline.min(nodes.timeout(), request.reportFor());
            try {
                return finish(report, first);
            } catch (Unavailable unavailable) {
                if (first.equals(request.reportFor())) {
                    throw unavailable;
                }
            }
            // If the process is killed meanwhile, this line is all that is left of the outcome.
            Log.warn("no node has taken %s for attempt %s yet", outcome, key);
            return finish(report, request.reportFor().minus(first));
        } catch (RuntimeException | OutOfMemoryError error) {
            NotReported notReported = new NotReported(key, outcome, error);
            Log.warn("%s", notReported.getMessage());
            throw notReported;
        } finally {
            work.end();
        }
    }

    private Json finish(Json report, Duration limit) {
        Timeout timeout = Timeout.of(limit);
        return Threads.despiteInterrupts(
                () -> nodes.callDespiteDenials("charges/finish", report, timeout).body());
    }

    /** A look-up would then search for another name, so its "no payment" must end nothing. */
    private boolean hasSentWrongName() {
        return permission.wasOnlyNameRead(request.sendsReference() ? "key" : "reference");
    }

    private static boolean isPayment(SendOutcome outcome) {
        return outcome instanceof Charged || outcome instanceof Pending;
    }

    /** The function has not run, so the next attempt has the shortest wait. */
    private static NotSent notStarted(String why) {
        return new NotSent(why, Duration.ofSeconds(1));
    }
}
