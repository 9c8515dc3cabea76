"""The protobuf messages and the gRPC methods, from the descriptor set in this folder.

They have a descriptor pool of their own. Generated code would tie the application to one version
of protobuf, and collide with the application's own stubs of `billing.v1`.
tests/reference/python_descriptors.rs writes the set.
"""

from importlib import resources
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

_FILES = descriptor_pb2.FileDescriptorSet.FromString(
    resources.files(__package__).joinpath("descriptors.binpb").read_bytes()
).file
_BY_FULL_NAME = message_factory.GetMessages(_FILES, descriptor_pool.DescriptorPool())
# Method names are unique among the services.
_METHODS = {
    method.name: (
        f"/{file.package}.{service.name}/{method.name}",
        _BY_FULL_NAME[method.input_type.removeprefix(".")],
        _BY_FULL_NAME[method.output_type.removeprefix(".")],
    )
    for file in _FILES
    for service in file.service
    for method in service.method
}

# The messages of `billing.v1` have no package in their names here.
CLASSES: dict[str, Any] = {
    name.removeprefix("billing.v1."): message for name, message in _BY_FULL_NAME.items()
}


def path_of(method: str) -> str:
    return _METHODS[method][0]


def request_class(method: str) -> Any:
    return _METHODS[method][1]


def response_class(method: str) -> Any:
    return _METHODS[method][2]


def error_reason(status: bytes) -> str:
    """The reason in an error's `grpc-status-details-bin`, or "" if it has none."""
    info = error_detail(status, "google.rpc.ErrorInfo")
    return "" if info is None else str(info.reason)


def error_detail(status: bytes, name: str) -> Any:
    """The message with this name in an error's `grpc-status-details-bin`, or `None`."""
    for detail in CLASSES["google.rpc.Status"].FromString(status).details:
        if detail.Is(CLASSES[name].DESCRIPTOR):
            return CLASSES[name].FromString(detail.value)
    return None
