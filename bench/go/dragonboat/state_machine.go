package main

import (
	"bytes"
	"encoding/binary"
	"io"
	"sync"

	sm "github.com/lni/dragonboat/v4/statemachine"
)

// stateMachine holds the data of one shard. Its commands and snapshots are sequences of records.
type stateMachine struct {
	mutex  sync.RWMutex
	values map[string][]byte
}

func newStateMachine(uint64, uint64) sm.IConcurrentStateMachine {
	return &stateMachine{values: map[string][]byte{}}
}

// appendRecord appends a u16 key length, the key, a u32 value length and the value.
func appendRecord(b, key, value []byte) []byte {
	b = append(binary.LittleEndian.AppendUint16(b, uint16(len(key))), key...)
	return append(binary.LittleEndian.AppendUint32(b, uint32(len(value))), value...)
}

func parseRecord(b []byte) (key, value, rest []byte) {
	keyEnd := 2 + int(binary.LittleEndian.Uint16(b))
	end := keyEnd + 4 + int(binary.LittleEndian.Uint32(b[keyEnd:]))
	return b[2:keyEnd], b[keyEnd+4 : end], b[end:]
}

func (m *stateMachine) Update(entries []sm.Entry) ([]sm.Entry, error) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	for _, entry := range entries {
		m.apply(entry.Cmd)
	}
	return entries, nil
}

func (m *stateMachine) apply(records []byte) {
	for len(records) > 0 {
		var key, value []byte
		key, value, records = parseRecord(records)
		if old, found := m.values[string(key)]; found && len(old) == len(value) {
			// Overwriting is safe, because readers copy the value while they hold the lock.
			copy(old, value)
		} else {
			m.values[string(key)] = bytes.Clone(value)
		}
	}
}

// Lookup serves a batch of gets.
func (m *stateMachine) Lookup(query any) (any, error) {
	m.mutex.RLock()
	defer m.mutex.RUnlock()
	query.(*batch).respondWithValues(m.values)
	return nil, nil
}

// PrepareSnapshot copies the shard, so that writes continue while the snapshot is saved.
func (m *stateMachine) PrepareSnapshot() (any, error) {
	m.mutex.RLock()
	defer m.mutex.RUnlock()
	var records []byte
	for key, value := range m.values {
		records = appendRecord(records, []byte(key), value)
	}
	return records, nil
}

func (m *stateMachine) SaveSnapshot(records any, w io.Writer, _ sm.ISnapshotFileCollection, _ <-chan struct{}) error {
	_, err := w.Write(records.([]byte))
	return err
}

func (m *stateMachine) RecoverFromSnapshot(r io.Reader, _ []sm.SnapshotFile, _ <-chan struct{}) error {
	records, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	m.mutex.Lock()
	defer m.mutex.Unlock()
	m.values = map[string][]byte{}
	m.apply(records)
	return nil
}

func (m *stateMachine) Close() error { return nil }
