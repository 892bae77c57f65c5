package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"strconv"
	"sync"
	"time"
)

const redisSlots = 16384

// pipelineMax bounds the commands that a caller with a rate sends at once. A store reads no more than these.
const pipelineMax = 4096

// redis sends SET and GET to a server of the Redis protocol. Each caller has its own connection to each node
// that it uses. In cluster mode, it divides a pipeline among the nodes of the keys, as cluster clients do.
type redis struct {
	address   string
	isCluster bool
	// callers keeps the connections of each caller between runs, by their address.
	callers []map[string]*redisConnection
}

type redisConnection struct {
	socket  net.Conn
	replies *bufio.Reader
	// output holds the commands of the current pipeline, and queued is their number.
	output []byte
	queued int
}

func dialRedis(address string) (*redisConnection, error) {
	socket, err := net.DialTimeout("tcp", address, callTimeout)
	if err != nil {
		return nil, err
	}
	return &redisConnection{socket: socket, replies: bufio.NewReaderSize(socket, 16<<10)}, nil
}

func (c *redisConnection) queue(words ...[]byte) {
	c.output = append(strconv.AppendInt(append(c.output, '*'), int64(len(words)), 10), "\r\n"...)
	for _, word := range words {
		c.output = append(strconv.AppendInt(append(c.output, '$'), int64(len(word)), 10), "\r\n"...)
		c.output = append(append(c.output, word...), "\r\n"...)
	}
	c.queued++
}

// flush sends the queued commands. A broken connection ends the program, here and in the reads.
func (c *redisConnection) flush() {
	if _, err := c.socket.Write(c.output); err != nil {
		log.Fatal(err)
	}
	c.output = c.output[:0]
}

// readLine returns the type of the next reply, and the rest of its first line.
func (c *redisConnection) readLine() (byte, []byte) {
	line, err := c.replies.ReadSlice('\n')
	if err != nil {
		log.Fatal(err)
	}
	return line[0], bytes.TrimRight(line[1:], "\r\n")
}

func parseLength(text []byte) int {
	length, err := strconv.Atoi(string(text))
	if err != nil {
		log.Fatal(err)
	}
	return length
}

// readOutcome skips the reply to a SET or a GET, and returns why the command has failed.
func (c *redisConnection) readOutcome(valueBytes int) error {
	switch kind, text := c.readLine(); kind {
	case '+':
		return nil
	case '$':
		length := parseLength(text)
		if length < 0 {
			return errMissingKey
		}
		if _, err := c.replies.Discard(length + 2); err != nil {
			log.Fatal(err)
		}
		if length != valueBytes {
			return fmt.Errorf("a value has %d bytes", length)
		}
		return nil
	default:
		return errors.New(string(text))
	}
}

// readTree returns a reply as nested slices of strings.
func (c *redisConnection) readTree() any {
	kind, text := c.readLine()
	if kind == '*' {
		items := make([]any, parseLength(text))
		for i := range items {
			items[i] = c.readTree()
		}
		return items
	}
	if kind == '$' && parseLength(text) >= 0 {
		text = make([]byte, parseLength(text)+2)
		if _, err := io.ReadFull(c.replies, text); err != nil {
			log.Fatal(err)
		}
		text = text[:len(text)-2]
	}
	return string(text)
}

// findNodes returns the address that serves each slot.
func (r *redis) findNodes() ([]string, error) {
	c, err := dialRedis(r.address)
	if err != nil {
		return nil, err
	}
	defer c.socket.Close()
	c.queue([]byte("CLUSTER"), []byte("SLOTS"))
	c.flush()
	reply := c.readTree()
	ranges, isList := reply.([]any)
	if !isList {
		return nil, fmt.Errorf("CLUSTER SLOTS failed: %v", reply)
	}
	nodes := make([]string, redisSlots)
	for _, item := range ranges {
		fields := item.([]any)
		first, last := parseLength([]byte(fields[0].(string))), parseLength([]byte(fields[1].(string)))
		primary := fields[2].([]any)
		address := net.JoinHostPort(primary[0].(string), primary[1].(string))
		for slot := first; slot <= last; slot++ {
			nodes[slot] = address
		}
	}
	return nodes, nil
}

// findSlot returns the CRC-16 of a key without a hash tag, modulo the number of slots.
func findSlot(key []byte) int {
	var crc uint16
	for _, b := range key {
		crc ^= uint16(b) << 8
		for range 8 {
			crc = crc<<1 ^ 0x1021*(crc>>15)
		}
	}
	return int(crc) % redisSlots
}

func (r *redis) run(load request) (*recorder, error) {
	if load.Operation != "fill" && load.Operation != "put" && load.Operation != "get" {
		return nil, unknownOperation(load)
	}
	addressOf := func([]byte) string { return r.address }
	if r.isCluster {
		nodes, err := r.findNodes()
		if err != nil {
			return nil, err
		}
		addressOf = func(key []byte) string { return nodes[findSlot(key)] }
	}
	for len(r.callers) < load.Callers {
		r.callers = append(r.callers, map[string]*redisConnection{})
	}
	run := newRecorder(load)
	var callers sync.WaitGroup
	for _, connections := range r.callers[:load.Callers] {
		callers.Go(func() { sendPipelines(run, connections, addressOf) })
	}
	callers.Wait()
	return run, nil
}

// sendPipelines is the loop of one caller. Each command of a pipeline has its own random key. With a
// rate, a pipeline has the commands that have become due, and their latency counts from the first one.
func sendPipelines(run *recorder, connections map[string]*redisConnection, addressOf func([]byte) string) {
	set, get := []byte("SET"), []byte("GET")
	var key []byte
	var used []*redisConnection
	due := time.Now()
	for began, more := due, true; more; began, used = time.Now(), used[:0] {
		count, now := max(1, run.request.Pipeline), began
		if run.request.Rate > 0 {
			interval := time.Duration(float64(time.Second) * float64(run.request.Callers) / run.request.Rate)
			time.Sleep(time.Until(due))
			count = min(int(time.Since(due)/interval)+1, pipelineMax)
			began, due = due, due.Add(time.Duration(count)*interval)
		}
		for range count {
			var number int
			if number, more = run.nextKey(now); !more {
				break
			}
			key = appendKey(key[:0], number)
			address := addressOf(key)
			c := connections[address]
			if c == nil {
				var err error
				if c, err = dialRedis(address); err != nil {
					log.Fatal(err)
				}
				connections[address] = c
			}
			if c.queued == 0 {
				used = append(used, c)
			}
			if run.request.Operation == "get" {
				c.queue(get, key)
			} else {
				c.queue(set, key, run.value)
			}
		}
		for _, c := range used {
			c.flush()
		}
		for _, c := range used {
			for ; c.queued > 0; c.queued-- {
				err := c.readOutcome(run.request.ValueBytes)
				run.record(began, time.Now(), err)
			}
		}
	}
}
