#!/usr/bin/env python3
# SPDX-License-Identifier: GPL-3.0-or-later
# This file imports localstripe, which is under that licence. It is a test's own process and no part of what is shipped.
"""localstripe (https://pypi.org/project/localstripe/) as the provider of tests/stripe/process/provider.

usage: provider.py PORT [--no-idempotency] [--lose-reply-every N]

localstripe keeps the objects, makes the charges and writes the responses. This script adds what Stripe documents and localstripe
lacks: a few newer parameters and fields of PaymentIntents, and the Idempotency-Key header. GET /_config/books answers with every
charge by invoice: {"inv-1": [["ch_...", 1500, "succeeded"]]}. Listens on 127.0.0.1, and keeps everything in memory.

OTHER_PROVIDER names another script that imports localstripe, takes the same arguments and has the same books. It then runs
instead of the second half of this file.
"""

import argparse
import os
import runpy

from aiohttp import web
from localstripe import resources

Intent = resources.PaymentIntent


# Adds what Stripe documents for PaymentIntents and localstripe 1.15.10 lacks. Must run before localstripe's server is imported,
# because the server copies the functions of these classes.
def add_missing_parameters():
    create, confirm, cancel = Intent._api_create, Intent._api_confirm, Intent._api_cancel
    raise_failure = resources.Charge._raise_failure

    def create_today(automatic_payment_methods=None, description=None, **parameters):
        return create(**parameters)

    def confirm_today(id, payment_method=None, off_session=None, **parameters):
        intent = Intent._api_retrieve(id)
        if payment_method and intent.status in ("requires_payment_method", "requires_confirmation"):
            intent.payment_method = payment_method
            intent.latest_charge = None
        return confirm(id, **parameters)

    def cancel_today(id, cancellation_reason=None, **parameters):
        return cancel(id, **parameters)

    def list_today(kind, url, customer=None, created=None, limit=None, starting_after=None):
        since = int((created or {}).get("gte", 0))
        page = resources.List(url, limit=limit, starting_after=starting_after)
        page._list = [
            payment
            for payment in reversed(list(resources.store.values()))
            if isinstance(payment, kind)
            and customer in (None, payment.customer)
            and payment.created >= since
        ]
        return page

    def fail_today(charge):
        try:
            raise_failure(charge)
        except resources.UserError as refusal:
            refusal.body["error"]["type"] = "card_error"
            raise

    Intent._api_create = create_today
    Intent._api_list_all = resources.Charge._api_list_all = classmethod(list_today)
    Intent.amount_received = property(
        lambda intent: intent.amount if intent.status == "succeeded" else 0
    )
    resources.Charge._raise_failure = fail_today
    today = {
        "/v1/payment_intents/{id}/confirm": confirm_today,
        "/v1/payment_intents/{id}/cancel": cancel_today,
    }
    resources.extra_apis[:] = [
        (method, url, today.get(url, function)) for method, url, function in resources.extra_apis
    ]


class Keys:
    """The response to each Idempotency-Key, replayed as Stripe documents it."""

    def __init__(self):
        self.used = {}

    async def answer(self, request, handler):
        key = request.headers.get("Idempotency-Key")
        if request.method != "POST" or key is None:
            return await handler(request)
        asked = (request.path, await request.text())
        if key not in self.used:
            self.used[key] = (asked, None)
            response = await handler(request)
            self.used[key] = (asked, (response.status, response.text))
            return response
        first, answered = self.used[key]
        if first != asked:
            return refusal(400, None, "this key was used with other parameters")
        if answered is None:
            return refusal(409, "idempotency_key_in_use", "a request with this key is at work")
        status, body = answered
        replayed = {"Idempotent-Replayed": "true"}
        return web.Response(status=status, text=body, content_type="application/json", headers=replayed)


def refusal(status, code, message):
    error = {"type": "idempotency_error", "code": code, "message": message}
    return web.json_response({"error": error}, status=status)


async def books(_request):
    invoices = {}
    for charge in resources.store.values():
        if isinstance(charge, resources.Charge):
            intent = resources.store.get(f"payment_intent:{charge.payment_intent}")
            invoice = (intent or charge).metadata.get("invoice_id", "?")
            invoices.setdefault(invoice, []).append([charge.id, charge.amount, charge.status])
    return web.json_response(invoices)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("port", type=int)
    parser.add_argument("--no-idempotency", action="store_true")
    parser.add_argument("--lose-reply-every", type=int, default=0)
    options = parser.parse_args()
    resources.Store.dump_to_disk = lambda _store: None  # One file for all instances, written whole at each request.
    from localstripe import server

    keys, posts = Keys(), 0

    @web.middleware
    async def idempotent(request, handler):
        if options.no_idempotency:
            return await handler(request)
        return await keys.answer(request, handler)

    @web.middleware
    async def losing_replies(request, handler):
        nonlocal posts
        response = await handler(request)
        posts += request.method == "POST"
        if request.method == "POST" and options.lose_reply_every and posts % options.lose_reply_every == 0:
            request.transport.abort()
        return response

    outer = [losing_replies, idempotent, server.error_middleware, server.auth_middleware]
    provider = web.Application(middlewares=outer)
    provider.router.add_get("/_config/books", books)
    for route in server.app.router.routes():
        if route.method != "HEAD":
            provider.router.add_route(route.method, route.resource.canonical, route.handler)
    web.run_app(provider, host="127.0.0.1", port=options.port, print=None, access_log=None)


add_missing_parameters()
if "OTHER_PROVIDER" in os.environ:
    runpy.run_path(os.environ["OTHER_PROVIDER"], run_name="__main__")
else:
    main()
