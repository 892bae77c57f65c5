"""Writes a JSON value to Skerry and reads it back, with gRPC over TLS. See docs/grpc.md."""

import binascii
import itertools
import json
import os
import re
import sys
import time
from pathlib import Path

import grpc
from skerry.v1 import kv_pb2, kv_pb2_grpc, meta_pb2, placement_pb2, placement_pb2_grpc

JSON_TAG = 1
TIMEOUT_S = 10
ATTEMPTS_MAX = 20
# These errors mean that the request was not applied, and that it can succeed later or at another store.
RETRYABLE = {"not_leader", "shard_not_found", "key_not_in_shard", "store_not_match", "server_is_busy", "key_locked"}


def check(response):
    """Skerry reports the outcome in the response. The gRPC status describes only the transport."""
    if response.HasField("error"):
        raise RuntimeError(f"{response.error.WhichOneof('detail')}: {response.error.message}")
    return response


def encode_key(partitioning, key):
    """Returns the key by which shards are divided (docs/internals/protocol.md, "Keys")."""
    if partitioning != meta_pb2.PARTITIONING_HASH:
        return key
    tag = re.match(rb"[^{]*\{([^}]+)\}", key)
    crc = binascii.crc_hqx(tag[1] if tag else key, 0)
    return ((crc & 0x3FFF) << 2 | crc >> 14).to_bytes(2, "big") + key


class Client:
    def __init__(self, members, keyspace, credentials):
        self.credentials = credentials
        self.channels = {}
        self.members = members
        self.cluster_id = self.call_placement("GetClusterInfo", placement_pb2.GetClusterInfoRequest()).cluster_id
        request = placement_pb2.GetKeyspaceRequest(cluster_id=self.cluster_id, name=keyspace)
        self.keyspace = self.call_placement("GetKeyspace", request).keyspace

    def channel(self, address):
        if address not in self.channels:
            self.channels[address] = grpc.secure_channel(address, self.credentials)
        return self.channels[address]

    def call_placement(self, method, request):
        for member in self.members:
            stub = placement_pb2_grpc.PlacementStub(self.channel(member))
            try:
                return check(getattr(stub, method)(request, timeout=TIMEOUT_S))
            except grpc.RpcError as error:
                failure = error
        raise RuntimeError(f"no placement member responds: {failure.details()}")

    def call_store(self, method, request):
        """Sends a request to the leader of its key. A real application would cache the routes."""
        ids = {"cluster_id": self.cluster_id, "keyspace_id": self.keyspace.keyspace_id}
        request.header.CopyFrom(kv_pb2.RequestHeader(**ids, allow_forward=True))
        lookup = placement_pb2.LookupRouteRequest(**ids, encoded_key=encode_key(self.keyspace.partitioning, request.key))
        for attempt in itertools.count(1):
            found = self.call_placement("LookupRoute", lookup)
            # While the leader is unknown, any replica can forward the request.
            store = max(found.stores, key=lambda store: store.store_id == found.route.leader_store_id)
            # An RpcError is not retried, because a write may have been applied.
            response = getattr(kv_pb2_grpc.KvStub(self.channel(store.address)), method)(request, timeout=TIMEOUT_S)
            if response.error.WhichOneof("detail") not in RETRYABLE or attempt == ATTEMPTS_MAX:
                return check(response)
            time.sleep(0.05 * attempt)


def main():
    ca, key, cert = (Path(os.environ[f"SKERRY_TLS_{name}"]).read_bytes() for name in ("CA", "KEY", "CERT"))
    members = os.environ["SKERRY_PLACEMENT"].split(",")
    client = Client(members, os.environ.get("SKERRY_KEYSPACE", "default"), grpc.ssl_channel_credentials(ca, key, cert))
    for name in sys.argv[1:]:
        # With this tag, the JavaScript client returns the value as an object.
        value = json.dumps({"from": "Python"}).encode()
        client.call_store("Set", kv_pb2.SetRequest(key=name.encode(), value=value, tag=JSON_TAG))
        entry = client.call_store("Get", kv_pb2.GetRequest(key=name.encode()))
        print(name, json.loads(entry.value)["from"], f"{entry.revision:020x}")


if __name__ == "__main__":
    main()
