"""The few protobuf messages that the client needs. A released field cannot change.

They have a descriptor pool of their own. Generated code would tie the application to one version
of protobuf, and collide with the application's own stubs of `billing.v1`.
"""

from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

_Field = descriptor_pb2.FieldDescriptorProto
_STRING, _BYTES, _BOOL = _Field.TYPE_STRING, _Field.TYPE_BYTES, _Field.TYPE_BOOL
_UINT32, _UINT64, _INT64 = _Field.TYPE_UINT32, _Field.TYPE_UINT64, _Field.TYPE_INT64

# The services of the methods that are not in the LeaseService.
SERVICES = {
    "GetStatus": "ClusterService",
    "GetInvoiceHistory": "InvoiceService",
    "Begin": "OwnChargeService",
    "Finish": "OwnChargeService",
    "ReportPayment": "OwnPaymentService",
    "AnswerLookUp": "OwnPaymentService",
    "GiveBack": "OwnPaymentService",
    "GetOwnInvoice": "OwnInvoiceService",
    "CancelOwnInvoice": "OwnInvoiceService",
    "RetryOwnInvoice": "OwnInvoiceService",
    "RecordOwnTransfer": "OwnInvoiceService",
    "RecordOwnCreditNote": "OwnInvoiceService",
    "ReadEvents": "EventService",
}

_ENTRY = {
    "invoice_id": (1, _STRING),
    "id": (2, _STRING),
    "amount_minor": (3, _INT64),
    "currency": (4, _STRING),
    "at_unix_ms": (5, _INT64),
}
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
    "AcquireLeaseResponse": {"lease": (1, "Lease"), "open_attempt": (2, "ChargeAttempt")},
    "ChargeAttempt": {"number": (1, _UINT32), "idempotency_key": (2, _STRING)},
    "RenewLeaseRequest": {"invoice_id": (1, _STRING), "token": (2, _UINT64)},
    "RenewLeaseResponse": {"lease": (1, "Lease")},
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
    # billing/v1/own_charge.proto
    "BeginRequest": {
        "invoice_id": (1, _STRING),
        "total_minor": (2, _INT64),
        "currency": (3, _STRING),
        "customer_id": (4, _STRING),
        "amount_minor": (5, _INT64),
        "holder": (6, _STRING),
        "request_id": (7, _BYTES),
        "repeat": (8, _BOOL),
        "ttl_ms": (9, _UINT64),
        "token": (10, _UINT64),
        "send_window_ms": (11, _UINT64),
        "in_flight_ms": (12, _UINT64),
        "keys_honoured_ms": (13, _UINT64),
        "sends_reference": (14, _BOOL),
        "has_look_up": (15, _BOOL),
        "version": (16, _UINT64),
        "provider": (17, _STRING),
    },
    "BeginResponse": {"permission": (1, "Permission"), "refusal": (2, "ChargeState")},
    "Permission": {
        "key": (1, _STRING),
        "token": (2, _UINT64),
        "amount_minor": (3, _INT64),
        "send_within_ms": (4, _UINT64),
        "expires_in_ms": (5, _UINT64),
        "continued": (6, _BOOL),
        "reference": (7, _STRING),
    },
    "ChargeState": {
        "reason": (1, _UINT32),
        "message": (2, _STRING),
        "wait_ms": (3, _UINT64),
        "holder": (4, _STRING),
        "key": (5, _STRING),
        "payment_id": (6, _STRING),
        "due_minor": (7, _INT64),
        "reference": (8, _STRING),
        "look_up_ticket": (9, _STRING),
        "total_minor": (10, _INT64),
        "call_again_in_ms": (11, _UINT64),
        "needs_person": (12, _BOOL),
    },
    "FinishRequest": {
        "key": (1, _STRING),
        "token": (2, _UINT64),
        "charged": (3, "Charged"),
        "declined": (4, "Declined"),
        "not_sent": (5, "NotSent"),
        "unknown": (6, "Unknown"),
        "not_charged": (7, "NotCharged"),
        "pending": (8, "Pending"),
        "function_ended": (9, _BOOL),
    },
    "Charged": {"payment_id": (1, _STRING), "amount_minor": (2, _INT64)},
    "Declined": {
        "code": (1, _STRING),
        "retry_in_ms": (2, _UINT64),
        "never": (3, _BOOL),
        "payment_id": (4, _STRING),
    },
    "NotSent": {"detail": (1, _STRING), "retry_in_ms": (2, _UINT64)},
    "Unknown": {"detail": (1, _STRING)},
    "NotCharged": {"stopped_holder": (1, _STRING), "evidence": (2, _STRING)},
    "Pending": {"payment_id": (1, _STRING), "expected_in_ms": (2, _UINT64)},
    "FinishResponse": {"state": (1, "ChargeState")},
    "ReportPaymentRequest": {
        "invoice_id": (1, _STRING),
        "payment_id": (2, _STRING),
        "reference": (3, _STRING),
        "at_unix_ms": (4, _INT64),
        "succeeded": (5, "Succeeded"),
        "pending": (6, "StillPending"),
        "failed": (7, "Declined"),
        "returned": (8, "MoneyBack"),
        "refunded": (9, "MoneyBack"),
        "reversed": (12, "Reversed"),
        "day": (13, "Day"),
    },
    "Day": {"first_unix_ms": (1, _INT64), "last_unix_ms": (2, _INT64)},
    "Succeeded": {"amount_minor": (1, _INT64)},
    "StillPending": {"expected_in_ms": (1, _UINT64)},
    "MoneyBack": {"id": (1, _STRING), "amount_minor": (2, _INT64)},
    "Reversed": {"id": (1, _STRING)},
    "ReportPaymentResponse": {"state": (1, "ChargeState")},
    "AnswerLookUpRequest": {
        "key": (1, _STRING),
        "ticket": (2, _STRING),
        "charged": (3, "Charged"),
        "pending": (4, "Pending"),
        "failed": (5, "Failed"),
        "no_payment": (6, "NoPayment"),
    },
    "Failed": {
        "payment_id": (1, _STRING),
        "code": (2, _STRING),
        "retry_in_ms": (3, _UINT64),
        "never": (4, _BOOL),
    },
    "NoPayment": {},
    "AnswerLookUpResponse": {"state": (1, "ChargeState")},
    "GiveBackRequest": {"invoice_id": (1, _STRING), "request_id": (2, _BYTES)},
    "GiveBackResponse": {"state": (1, "ChargeState")},
    "GetOwnInvoiceRequest": {"invoice_id": (1, _STRING)},
    "CancelOwnInvoiceRequest": {"invoice_id": (1, _STRING), "reason": (2, _STRING)},
    "RetryOwnInvoiceRequest": {"invoice_id": (1, _STRING), "retry_id": (2, _STRING)},
    "RecordOwnTransferRequest": _ENTRY,
    "RecordOwnCreditNoteRequest": _ENTRY,
    "OwnInvoice": {
        "invoice_id": (1, _STRING),
        "state": (2, "ChargeState"),
        "total_minor": (3, _INT64),
        "currency": (4, _STRING),
        "customer_id": (5, _STRING),
        "version": (6, _UINT64),
        "credited_minor": (7, _INT64),
        "paid_minor": (8, _INT64),
        "refunded_minor": (9, _INT64),
        "returned_minor": (10, _INT64),
        "due_minor": (11, _INT64),
        "needs_person": (12, _BOOL),
        "to_refund_minor": (13, _INT64),
    },
    # billing/v1/event.proto
    "ReadEventsRequest": {"after": (1, _STRING), "limit": (2, _UINT32), "wait_ms": (3, _UINT64)},
    "ReadEventsResponse": {
        "events": (1, "repeated Event"),
        "cursor": (2, _STRING),
        "has_more": (3, _BOOL),
        "lacks_oldest": (4, _BOOL),
    },
    "Event": {
        "cursor": (1, _STRING),
        "kind": (2, _STRING),
        "invoice_id": (3, _STRING),
        "at_unix_ms": (4, _INT64),
        "actor": (5, _STRING),
        "entry": (6, "EventEntry"),
        "reason": (7, _STRING),
        "detail": (8, _STRING),
        "current": (9, "EventInvoice"),
    },
    "EventEntry": {
        "id": (1, _STRING),
        "kind": (2, _STRING),
        "amount_minor": (3, _INT64),
        "currency": (4, _STRING),
        "payment_id": (5, _STRING),
    },
    "EventInvoice": {
        "status": (1, _STRING),
        "customer_id": (2, _STRING),
        "currency": (3, _STRING),
        "total_minor": (4, _INT64),
        "version": (5, _UINT64),
        "credited_minor": (6, _INT64),
        "owed_minor": (7, _INT64),
        "paid_minor": (8, _INT64),
        "returned_minor": (9, _INT64),
        "refunded_minor": (10, _INT64),
        "due_minor": (11, _INT64),
        "to_refund_minor": (12, _INT64),
        "needs_person": (13, _BOOL),
        "person_reason": (14, _STRING),
        "entries": (15, "repeated EventEntry"),
    },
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
            if field_name == "version":  # It is `optional`, because zero is a version too.
                message.oneof_decl.add(name="_version")
                field.oneof_index = 0
                field.proto3_optional = True
    return message_factory.GetMessages([file], descriptor_pool.DescriptorPool())


CLASSES = _build()


def response_class(method: str) -> Any:
    returns_invoice = SERVICES.get(method) == "OwnInvoiceService"
    return CLASSES["OwnInvoice" if returns_invoice else f"{method}Response"]


def error_reason(status: bytes) -> str:
    """The reason in an error's `grpc-status-details-bin`, or "" if it has none."""
    info = error_detail(status, "ErrorInfo")
    return "" if info is None else str(info.reason)


def error_detail(status: bytes, name: str) -> Any:
    """The message with this name in an error's `grpc-status-details-bin`, or `None`."""
    for detail in CLASSES["Status"].FromString(status).details:
        if detail.type_url.endswith(f".{name}"):
            return CLASSES[name].FromString(detail.value)
    return None
