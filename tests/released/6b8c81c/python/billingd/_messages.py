"""The few protobuf messages that leases need. They are released, so their fields cannot change.

They have a descriptor pool of their own. Generated code would tie the application to one version
of protobuf, and collide with the application's own stubs of `billing.v1`.
"""

from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

_Field = descriptor_pb2.FieldDescriptorProto
_STRING, _BYTES, _BOOL = _Field.TYPE_STRING, _Field.TYPE_BYTES, _Field.TYPE_BOOL
_UINT32, _UINT64 = _Field.TYPE_UINT32, _Field.TYPE_UINT64

# The services of the methods that are not in the LeaseService.
SERVICES = {"GetStatus": "ClusterService", "GetInvoiceHistory": "InvoiceService"}

# Number and type of each field that we use. A type in quotes is a message.
_MESSAGES: dict[str, dict[str, tuple[int, Any]]] = {
    # billing/v1/lease.proto and types.proto
    "AcquireLeaseRequest": {
        "invoice_id": (1, _STRING),
        "holder": (2, _STRING),
        "ttl_ms": (3, _UINT64),
        "request_id": (7, _BYTES),
        "wait_ms": (8, _UINT64),
    },
    "AcquireLeaseResponse": {"lease": (1, "Lease")},
    "RenewLeaseRequest": {"invoice_id": (1, _STRING), "token": (2, _UINT64)},
    "RenewLeaseResponse": {},
    "ReleaseLeaseRequest": {"session_id": (3, _BYTES), "seq": (4, _UINT64)},
    "ReleaseLeaseResponse": {"was_current": (1, _BOOL)},
    "GetLeaseRequest": {"invoice_id": (1, _STRING)},
    "GetLeaseResponse": {"lease": (1, "Lease")},
    "Lease": {"token": (2, _UINT64), "holder": (3, _STRING), "expires_in_ms": (5, _UINT64)},
    # billing/v1/invoice.proto and types.proto
    "GetInvoiceHistoryRequest": {
        "invoice_id": (1, _STRING),
        "page_size": (3, _UINT32),
        "page_token": (4, _STRING),
    },
    "GetInvoiceHistoryResponse": {
        "records": (1, "repeated AuditRecord"),
        "next_page_token": (2, _STRING),
    },
    "AuditRecord": {"what": (5, _STRING), "token": (7, _UINT64), "idempotency_key": (8, _STRING)},
    # google/rpc/status.proto and error_details.proto
    "Status": {"details": (3, "repeated Any")},
    "Any": {"type_url": (1, _STRING), "value": (2, _BYTES)},
    "ErrorInfo": {"reason": (1, _STRING)},
}


def _build() -> dict[str, Any]:
    file = descriptor_pb2.FileDescriptorProto(name="leases.proto", syntax="proto3")
    for name, fields in _MESSAGES.items():
        message = file.message_type.add(name=name)
        for field_name, (number, kind) in fields.items():
            field = message.field.add(name=field_name, number=number, label=_Field.LABEL_OPTIONAL)
            if isinstance(kind, str):
                repeated, _, field.type_name = kind.rpartition(" ")
                if repeated:
                    field.label = _Field.LABEL_REPEATED
            else:
                field.type = kind
    return message_factory.GetMessages([file], descriptor_pool.DescriptorPool())


CLASSES = _build()


def error_reason(status: bytes) -> str:
    """The reason in an error's `grpc-status-details-bin`, or "" if it has none."""
    for detail in CLASSES["Status"].FromString(status).details:
        if detail.type_url.endswith("/google.rpc.ErrorInfo"):
            return str(CLASSES["ErrorInfo"].FromString(detail.value).reason)
    return ""
