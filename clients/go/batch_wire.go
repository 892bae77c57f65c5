package skerry

import (
	"bytes"
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"skerry/internal/pb/kvpb"
)

// The frequent messages of the batch stream are encoded by hand, which saves several allocations for each
// operation. These are their field numbers in kv.proto. The tests decode them with the generated code.
const (
	requestClusterID, requestStoreID, requestOps, requestWireVersion = 1, 2, 3, 5

	opID, opShardID, opConfVer, opVersion, opTimeoutMs, opWrite, opGet = 1, 2, 3, 4, 5, 8, 9

	writeSessionID, writeSequence, writeAckedBelow, writeRetry    = 1, 2, 3, 4
	writeMutations, writeReport, writeShardVersion, writeIsRecent = 5, 8, 13, 15

	mutationKey, mutationSet, mutationDelete, mutationFold     = 1, 2, 3, 6
	mutationExpireInMs, mutationTag, mutationFoldKeepingExpiry = 8, 9, 11

	foldBy, foldOperand = 1, 2

	writeChecks, checkKey, checkRevision = 7, 1, 2

	responseResults                               = 1
	resultID, resultError, resultWrite, resultGet = 1, 2, 3, 4
	valueRow                                      = 1
)

// wireVersion selects results with rows, which have the tag, the revision and the expiry of a value.
const wireVersion = 2

var errMalformed = errors.New("the store sent a malformed response")

// rawMessages makes a call send a *[]byte of messageBuffers, and pass each response to a func([]byte) error that
// must not keep it.
var rawMessages = grpc.ForceCodecV2(rawCodec{})

// messageBuffers gets each message back when gRPC has written it. Messages would be most of the client's garbage.
var messageBuffers bufferPool

// bufferPool is a [mem.BufferPool] that does not clear its buffers.
type bufferPool struct{ buffers sync.Pool }

func (p *bufferPool) Get(length int) *[]byte {
	if b, isReused := p.buffers.Get().(*[]byte); isReused && cap(*b) >= length {
		*b = (*b)[:length]
		return b
	}
	return new(make([]byte, length))
}

func (p *bufferPool) Put(b *[]byte) {
	if cap(*b) <= 2*batchBytesTarget {
		p.buffers.Put(b)
	}
}

type rawCodec struct{}

func (rawCodec) Name() string { return "proto" }

func (rawCodec) Marshal(message any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.NewBuffer(message.(*[]byte), &messageBuffers)}, nil
}

func (rawCodec) Unmarshal(data mem.BufferSlice, receive any) error {
	buffer := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buffer.Free()
	return receive.(func([]byte) error)(buffer.ReadOnlyData())
}

func appendUint(b []byte, field protowire.Number, value uint64) []byte {
	if value == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), value)
}

// appendLength begins a field whose content has this size.
func appendLength(b []byte, field protowire.Number, size int) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.BytesType), uint64(size))
}

func appendRequestHeader(b []byte, clusterID, storeID uint64) []byte {
	b = appendUint(b, requestClusterID, clusterID)
	b = appendUint(b, requestStoreID, storeID)
	return appendUint(b, requestWireVersion, wireVersion)
}

// appendOp appends the current attempt of an operation to a BatchRequest.
func appendOp(b []byte, op *operation, now time.Time) []byte {
	var opBuffer, commandBuffer [96]byte
	timeout := min(max(op.deadline.Sub(now), time.Millisecond), attemptTimeoutMax)
	header := appendUint(opBuffer[:0], opID, op.id)
	header = appendUint(header, opShardID, op.route.shardID)
	header = appendUint(header, opConfVer, op.route.confVer)
	header = appendUint(header, opVersion, op.route.version)
	header = appendUint(header, opTimeoutMs, uint64(timeout.Milliseconds()))
	command, body := commandBuffer[:0], op.key[hashBytes:]
	if op.mutation == nil {
		header = appendLength(header, opGet, len(body))
	} else {
		command, body = appendCommandHeader(command, op, now), op.mutation
		header = appendLength(header, opWrite, len(command)+len(body)+len(op.content))
	}
	b = appendLength(b, requestOps, len(header)+len(command)+len(body)+len(op.content))
	return append(append(append(append(b, header...), command...), body...), op.content...)
}

// appendCommandHeader appends a WriteCommand up to the content of its only mutation, or up to the
// mutations and checks of an atomic write.
func appendCommandHeader(b []byte, op *operation, now time.Time) []byte {
	b = appendUint(b, writeSessionID, op.sessionID)
	b = appendUint(b, writeSequence, op.ticket.sequence)
	b = appendUint(b, writeAckedBelow, op.ticket.ackedBelow)
	b = appendUint(b, writeRetry, protowire.EncodeBool(op.mayBeApplied))
	b = appendUint(b, writeIsRecent, protowire.EncodeBool(op.mayBeApplied && op.ticket.isRecent(now)))
	b = appendUint(b, writeReport, protowire.EncodeBool(op.wantsReport))
	b = appendUint(b, writeShardVersion, op.route.version)
	if op.atomicKeys != nil {
		return b
	}
	return appendLength(b, writeMutations, len(op.mutation)+len(op.content))
}

// keyMutation is the change of a write to a single key.
type keyMutation struct {
	// kind is the field of Mutation.op, and content is its value unless that is a boolean.
	kind    protowire.Number
	content []byte
	tag     Tag
	ttlMs   uint64
}

// setMutation does not copy the content, so the cost of a refused or queued write does not depend on its value.
func (op *operation) setMutation(m *keyMutation) {
	key := op.key[hashBytes:]
	b := append(appendLength(op.mutationBuffer[:0], mutationKey, len(key)), key...)
	b = appendUint(appendUint(b, mutationExpireInMs, m.ttlMs), mutationTag, uint64(m.tag))
	if m.kind == mutationDelete {
		b = appendUint(b, m.kind, protowire.EncodeBool(true))
	} else {
		b = appendLength(b, m.kind, len(m.content))
	}
	op.mutation, op.mutationBuffer, op.content = b, b, m.content
}

// encodeSum returns a Fold that adds to a counter.
func encodeSum(by int64) []byte {
	operand := encodeCounter(by)
	b := appendUint(make([]byte, 0, 16), foldBy, uint64(kvpb.Folding_FOLDING_SUM))
	return append(appendLength(b, foldOperand, len(operand)), operand...)
}

// fenceRevision is one that no entry has.
const fenceRevision = 1<<53 - 2

// encodeFence returns the content of an atomic write that always fails.
func encodeFence(key []byte) []byte {
	check := appendUint(append(appendLength(nil, checkKey, len(key)), key...), checkRevision, fenceRevision)
	return append(appendLength(nil, writeChecks, len(check)), check...)
}

// field is one field of a message. Only one of value and content is set.
type field struct {
	number  protowire.Number
	value   uint64
	content []byte
}

// nextField returns the first field of a message and the rest.
func nextField(b []byte) (f field, rest []byte, err error) {
	number, kind, size := protowire.ConsumeTag(b)
	if size < 0 {
		return f, nil, errMalformed
	}
	f.number, b = number, b[size:]
	switch kind {
	case protowire.VarintType:
		f.value, size = protowire.ConsumeVarint(b)
	case protowire.BytesType:
		f.content, size = protowire.ConsumeBytes(b)
	default:
		size = protowire.ConsumeFieldValue(number, kind, b)
	}
	if size < 0 {
		return f, nil, errMalformed
	}
	return f, b[size:], nil
}

// forEachResult calls visit with the id and the result field of each result in a BatchResponse.
func forEachResult(response []byte, visit func(id uint64, result field)) (err error) {
	for len(response) > 0 {
		var outer, inner, result field
		if outer, response, err = nextField(response); err != nil {
			return err
		}
		if outer.number != responseResults {
			continue
		}
		var id uint64
		for rest := outer.content; len(rest) > 0; {
			if inner, rest, err = nextField(rest); err != nil {
				return err
			}
			switch inner.number {
			case resultID:
				id = inner.value
			case resultError, resultWrite, resultGet:
				result = inner
			}
		}
		visit(id, result)
	}
	return nil
}

// decodeResult stores a result in its operation, or returns the failure. It keeps no reference to the result.
func decodeResult(op *operation, result field) *failure {
	err := errMalformed
	switch {
	case result.number == resultError:
		reply := &kvpb.Error{}
		if err = proto.Unmarshal(result.content, reply); err == nil {
			return classify(reply)
		}
	case result.number == resultWrite && op.mutation != nil:
		if err = proto.Unmarshal(result.content, &op.written); err == nil && !op.written.Applied && op.atomicKeys == nil {
			err = errMalformed
		}
	case result.number == resultGet && op.mutation == nil:
		op.entry, err = decodeValueResult(result.content)
	}
	if err != nil {
		return &failure{kind: unknownFailure, message: err.Error()}
	}
	return nil
}

// decodeValueResult returns an entry without its key, or the zero Entry if the key does not exist.
func decodeValueResult(b []byte) (entry Entry, err error) {
	const plainLayout, expiringLayout = 1, 2
	for len(b) > 0 {
		var f field
		if f, b, err = nextField(b); err != nil {
			return Entry{}, err
		}
		if f.number != valueRow {
			continue
		}
		switch row := f.content; {
		case len(row) >= 10 && row[0] == plainLayout:
			entry.Value.Bytes = bytes.Clone(row[10:])
		case len(row) >= 18 && row[0] == expiringLayout:
			entry.Value.Bytes, entry.ExpiresAt = bytes.Clone(row[18:]), expiryTime(binary.BigEndian.Uint64(row[10:]))
		default:
			return Entry{}, errMalformed
		}
		entry.Value.Tag, entry.Revision = Tag(f.content[1]), Revision(binary.BigEndian.Uint64(f.content[2:]))
	}
	return entry, nil
}
