"""Prints the public API of the package `billingd` for python.rs: a subject, a tab and a fact.

A new name or a new optional parameter only adds facts. Any other change removes one.
"""

import inspect
import re
from collections.abc import Callable, Iterator

import billingd

Fact = tuple[str, str]

PUBLIC_SPECIAL_METHODS = (
    "__init__",
    "__call__",
    "__enter__",
    "__exit__",
    "__aenter__",
    "__aexit__",
)
# Only the package calls them.
PRIVATE_CONSTRUCTORS = ("Lease.__init__", "LeaseContext.__init__", "Holder.__init__")
# The members that the union of a parameter has gained since its first release.
ADDED_MEMBERS = {"send": " | Failed", "look_up": " | Returned | Refunded", "news": " | Reversed"}


def type_name(annotation: object) -> str:
    """The annotation without module names, which differ between versions of Python. The union
    `Outcome` stands under its name, because it may gain members."""
    text = inspect.formatannotation(annotation)
    if outcome := getattr(billingd, "Outcome", None):
        text = text.replace(inspect.formatannotation(outcome), "Outcome")
    return re.sub(r"(\w+\.)+", "", text)


def function_facts(subject: str, function: Callable[..., object]) -> Iterator[Fact]:
    signature = inspect.signature(function)
    yield subject, "async method" if inspect.iscoroutinefunction(function) else "method"
    yield subject, f"returns {type_name(signature.return_annotation)}"
    required = []
    for position, parameter in enumerate(signature.parameters.values()):
        name = parameter.name
        if name == "self" or parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            continue
        annotation = type_name(parameter.annotation)
        yield subject, f"{name}: {annotation}"
        if name in ADDED_MEMBERS:
            # An argument with only the older members of the union fits the parameter too.
            yield subject, f"{name}: {annotation.replace(ADDED_MEMBERS[name], '')}"
        if parameter.kind != parameter.KEYWORD_ONLY:
            yield subject, f"{name} at position {position}"
        if parameter.kind != parameter.POSITIONAL_ONLY:
            yield subject, f"{name} by keyword"
        if parameter.default is parameter.empty:
            required.append(name)
        else:
            yield subject, f"{name} = {parameter.default!r}"
    yield subject, f"requires ({', '.join(required)})"


def class_facts(name: str, public_class: type) -> Iterator[Fact]:
    """The bases, attributes, properties and methods of a class, with those that it inherits."""
    for base in public_class.__mro__:
        if not base.__name__.startswith("_"):
            yield name, f"is a {base.__name__}"
        for attribute, annotation in inspect.get_annotations(base).items():
            if not attribute.startswith("_"):
                yield f"{name}.{attribute}", f"attribute: {type_name(annotation)}"
    for member_name, member in inspect.getmembers(public_class):
        subject = f"{name}.{member_name}"
        is_private = member_name.startswith("_") and member_name not in PUBLIC_SPECIAL_METHODS
        if is_private or subject in PRIVATE_CONSTRUCTORS:
            continue
        if isinstance(member, property) and member.fget:
            returned = inspect.signature(member.fget).return_annotation
            yield subject, f"attribute: {type_name(returned)}"
        elif inspect.isfunction(member):
            yield from function_facts(subject, member)


def package_facts() -> Iterator[Fact]:
    for name in billingd.__all__:
        yield "billingd", f"exports {name}"
        exported = getattr(billingd, name)
        if inspect.isclass(exported):
            yield from class_facts(name, exported)
        elif inspect.isfunction(exported):
            yield from function_facts(name, exported)


for fact in package_facts():
    print(*fact, sep="\t")
