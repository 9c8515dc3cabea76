"""Compares recorded requests with the generated types of Stripe's Python package. Sends nothing.

usage: stripe_types.py REQUESTS.json

Checks the API version, and each parameter's name, nesting and value. Fails if a required parameter
is missing, or if an operation was never called. The types do not say which `expand` paths exist.
"""

import doctest
import json
import re
import sys
import types
import typing
from urllib.parse import parse_qsl, urlsplit

import stripe
from typing_extensions import Literal, NotRequired, get_args, get_origin, get_type_hints, is_typeddict

OPERATIONS = {
    "GET /v1/charges": stripe.Charge.ListParams,
    "GET /v1/charges/search": stripe.Charge.SearchParams,
    "GET /v1/charges/{id}": stripe.Charge.RetrieveParams,
    "GET /v1/customers/{id}": stripe.Customer.RetrieveParams,
    "GET /v1/disputes": stripe.Dispute.ListParams,
    "GET /v1/payment_intents": stripe.PaymentIntent.ListParams,
    "GET /v1/payment_intents/search": stripe.PaymentIntent.SearchParams,
    "GET /v1/payment_intents/{id}": stripe.PaymentIntent.RetrieveParams,
    "GET /v1/refunds": stripe.Refund.ListParams,
    "POST /v1/charges": stripe.Charge.CreateParams,
    "POST /v1/payment_intents": stripe.PaymentIntent.CreateParams,
    "POST /v1/payment_intents/{id}/cancel": stripe.PaymentIntent.CancelParams,
    "POST /v1/payment_intents/{id}/confirm": stripe.PaymentIntent.ConfirmParams,
}
SCALARS = {str: r"(?s).*", int: r"\d+", bool: "true|false"}
METADATA_KEY_MAX, METADATA_VALUE_MAX = 40, 500


def decode(form):
    """
    >>> decode("a[b]=1&c[]=2&c[]=3")
    {'a': {'b': '1'}, 'c': ['2', '3']}
    """
    tree = {}
    for name, value in parse_qsl(form, keep_blank_values=True):
        *parents, leaf = re.findall(r"[^][]+", name)
        node = tree
        for parent in parents:
            node = node.setdefault(parent, {})
        node[leaf] = [*node.get(leaf, []), value] if name.endswith("[]") else value
    return tree


def mismatches(value, expected, path=""):
    """Returns the paths at which the value does not have the expected type.

    >>> form = "amount=1.5&colour=red&automatic_payment_methods[allow_redirects]=no"
    >>> mismatches(decode(form), stripe.PaymentIntent.CreateParams)
    ['/colour', '/currency', '/amount', '/automatic_payment_methods/enabled', '/automatic_payment_methods/allow_redirects']
    """
    origin, arguments = get_origin(expected), get_args(expected)
    if origin in (typing.Union, types.UnionType, NotRequired):
        return min((mismatches(value, option, path) for option in arguments), key=len)
    if is_typeddict(expected) and isinstance(value, dict):
        fields = get_type_hints(expected, localns=vars(typing), include_extras=True)
        known = fields.keys() - stripe.RequestOptions.__annotations__.keys()
        required = {name for name in known if get_origin(fields[name]) is not NotRequired}
        wrong = [f"{path}/{name}" for name in sorted((value.keys() - known) | (required - value.keys()))]
        for name in sorted(value.keys() & known):
            wrong += mismatches(value[name], fields[name], f"{path}/{name}")
        return wrong
    if origin is list and isinstance(value, list):
        return [wrong for item in value for wrong in mismatches(item, arguments[0], path)]
    if origin is dict and isinstance(value, dict):
        valid = all(len(key) <= METADATA_KEY_MAX and len(text) <= METADATA_VALUE_MAX for key, text in value.items())
    elif origin in (Literal, typing.Literal):
        valid = value in arguments
    else:
        valid = expected in SCALARS and isinstance(value, str) and re.fullmatch(SCALARS[expected], value)
    return [] if valid else [path]


def main():
    if doctest.testmod().failed:
        sys.exit("the checker fails its own examples")
    with open(sys.argv[1]) as file:
        requests = json.load(file)
    problems, uncalled = [], set(OPERATIONS)
    for request in requests:
        url = urlsplit(request["url"])
        operation = request["method"] + " " + re.sub(r"\b(ch|cus|pi)_\w+", "{id}", url.path)
        uncalled.discard(operation)
        if request["version"] != stripe.api_version:
            problems.append(f"{operation}: version {request['version']}, but the types are for {stripe.api_version}")
        parameters = decode(f"{url.query}&{request['body']}")
        problems += [f"{operation}: {path} in {parameters}" for path in mismatches(parameters, OPERATIONS[operation])]
    problems += [f"{operation}: never called" for operation in sorted(uncalled)]
    if problems:
        sys.exit("\n".join(problems))
    print(f"{len(requests)} requests to {len(OPERATIONS)} operations fit API version {stripe.api_version}")


if __name__ == "__main__":
    main()
