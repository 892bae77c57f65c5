"""Opens gRPC channels with the client's TLS settings and token."""

import codecs
import os
import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

import grpc
from google.protobuf.message import Message

from skerry import _limits as limits
from skerry._errors import invalid_argument
from skerry._runtime import Process

type Pem = str | bytes | os.PathLike[str]


@dataclass(frozen=True, kw_only=True)
class Tls:
    """TLS settings. Certificates and keys are paths or PEM text."""

    ca: Pem | None = None
    """The trusted CAs. By default, they are the public ones that gRPC trusts."""
    cert: Pem | None = None
    """The client certificate, for mutual TLS."""
    key: Pem | None = field(default=None, repr=False)
    server_name: str | None = None
    """The name to verify in the servers' certificates instead of their hosts."""


_OPTIONS: dict[str, int | str] = {
    "grpc.max_receive_message_length": limits.MESSAGE_BYTES_MAX,
    "grpc.keepalive_time_ms": int(limits.PING_INTERVAL * 1000),
    "grpc.keepalive_timeout_ms": int(limits.KEEPALIVE_TIMEOUT * 1000),
    "grpc.http2.ping_timeout_ms": int(limits.PING_TIMEOUT * 1000),
    "grpc.http2.max_pings_without_data": 0,
    # Despite its name, this is the timeout of an attempt to connect.
    "grpc.min_reconnect_backoff_ms": int(limits.CONNECT_TIMEOUT * 1000),
    "grpc.initial_reconnect_backoff_ms": int(limits.RECONNECT_FIRST * 1000),
    "grpc.max_reconnect_backoff_ms": int(limits.RECONNECT_MAX * 1000),
    "grpc.dns_min_time_between_resolutions_ms": int(limits.RECONNECT_MAX * 1000),
    "grpc.use_local_subchannel_pool": 1,
    "grpc.enable_retries": 0,
    "grpc.enable_http_proxy": 0,
    "grpc.service_config_disable_resolution": 1,
}


class Transport:
    def __init__(self, tls: Tls | bool, token: str | None) -> None:
        if isinstance(token, str):
            # A token that was saved in a file often has a line break or a byte order mark.
            token = token.removeprefix("\ufeff").strip()
        if token is not None and not (
            isinstance(token, str) and re.fullmatch(f"[!-~]{{1,{limits.TOKEN_BYTES_MAX}}}", token)
        ):
            message = "token must be a single word, as printed by skerry token create"
            raise invalid_argument("token", "MALFORMED", message)
        self.metadata: tuple[tuple[str, str], ...] = () if token is None else (("authorization", f"Bearer {token}"),)
        if not isinstance(tls, (Tls, bool)):
            raise invalid_argument("tls", "WRONG_TYPE", "tls must be a bool or a skerry.Tls, such as Tls(ca='ca.pem')")
        self._options = dict(_OPTIONS)
        self._pem: tuple[bytes | None, ...] | None = None
        if tls is False:
            return
        settings = Tls() if tls is True else tls
        if (settings.cert is None) != (settings.key is None):
            raise invalid_argument("tls", "MISSING", "a client certificate needs both cert and key")
        self._pem = (_read_pem(settings.ca, "ca"), _read_pem(settings.key, "key"), _read_pem(settings.cert, "cert"))
        if settings.server_name is not None:
            self._options["grpc.ssl_target_name_override"] = settings.server_name

    def open(self, address: str) -> grpc.aio.Channel:
        Process.has_used_grpc = True
        # gRPC's fork handlers do not work with asyncio. They crash even children that make no call.
        os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
        target, options = f"dns:///{address}", list(self._options.items())
        if self._pem is None:
            return grpc.aio.insecure_channel(target, options)
        return grpc.aio.secure_channel(target, grpc.ssl_channel_credentials(*self._pem), options)


def serialize(message: Message) -> bytes:
    return message.SerializeToString()


def _read_pem(source: Pem | None, name: str) -> bytes | None:
    if source is None:
        return None
    if isinstance(source, bytes):
        content = source
    elif isinstance(source, str) and "-----BEGIN" in source:
        content = source.encode()
    else:
        try:
            content = Path(source).read_bytes()
        except OSError as cause:
            # The text may be a malformed private key, so the message omits it.
            raise invalid_argument("tls", "UNREADABLE", f"cannot read the file tls.{name}: {cause.strerror}") from None
    label = b"PRIVATE KEY-----" if name == "key" else b"CERTIFICATE-----"
    if label not in content or b"ENCRYPTED PRIVATE KEY-----" in content:
        expected = "an unencrypted private key" if name == "key" else "a certificate"
        raise invalid_argument("tls", "MALFORMED", f"tls.{name} must be {expected} in the PEM format")
    return content.removeprefix(codecs.BOM_UTF8)


def _is_address(text: str) -> bool:
    match = re.fullmatch(r"(?:\[[0-9a-fA-F:.]+\]|[\w.-]+):([0-9]{1,5})", text)
    # gRPC would truncate a larger port to 16 bits, and connect to another one.
    return match is not None and 0 < int(match[1]) < 2**16


def parse_addresses(placement: str | Sequence[str]) -> list[str]:
    given = placement.split(",") if isinstance(placement, str) else placement
    addresses = [str(address).strip() for address in given] if isinstance(given, Sequence) else []
    if not addresses or not all(map(_is_address, addresses)):
        message = "placement must be the host:port of one or more placement members, such as '10.0.0.1:4000'"
        raise invalid_argument("placement", "MALFORMED", message)
    return list(dict.fromkeys(addresses))
