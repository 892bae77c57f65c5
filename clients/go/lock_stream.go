package skerry

import (
	"context"

	"google.golang.org/grpc"

	"skerry/internal/pb/gatewaypb"
)

// lockStream is a stream of the Gateway service that holds a lock.
type lockStream struct {
	storeID uint64
	stream  grpc.ClientStream
	close   context.CancelFunc
	// responses is closed when the stream has ended, after err has been set.
	responses chan *gatewaypb.LockResponse
	err       error
}

// openLockStream waits until the store has the lock, and returns its token. ctx limits only the wait.
func openLockStream(ctx context.Context, storeID uint64, conn *connection, acquire *gatewaypb.AcquireLock) (*lockStream, uint64, error) {
	first := &gatewaypb.LockRequest{Request: &gatewaypb.LockRequest_Acquire{Acquire: acquire}}
	stream, err := conn.openLongStream(ctx, "Lock", first, acquire.ResumeToken != 0)
	if err != nil {
		return nil, 0, err
	}
	defer context.AfterFunc(ctx, stream.close)()
	var response gatewaypb.LockResponse
	if err := stream.receive(&response); err != nil {
		stream.close()
		return nil, 0, err
	}
	// From here on, the confirmations show that the store is alive.
	stream.stopWatchdog()
	s := &lockStream{storeID: storeID, stream: stream, close: stream.close, responses: make(chan *gatewaypb.LockResponse)}
	conn.calls.Add(1)
	go func() {
		defer conn.calls.Add(-1)
		defer close(s.responses)
		for {
			response := &gatewaypb.LockResponse{}
			if s.err = stream.RecvMsg(response); s.err != nil {
				return
			}
			select {
			case s.responses <- response:
			case <-stream.ctx.Done():
			}
		}
	}()
	return s, response.Token, nil
}

// send does not report a failure, because that also ends the responses, with the status of the stream.
func (s *lockStream) send(request *gatewaypb.LockRequest) { _ = s.stream.SendMsg(request) }

// release ends the stream, and returns io.EOF if the store has released the lock.
func (s *lockStream) release(ctx context.Context) error {
	defer s.close()
	defer context.AfterFunc(ctx, s.close)()
	s.send(&gatewaypb.LockRequest{Request: &gatewaypb.LockRequest_Release{Release: true}})
	// Otherwise gRPC would reset the stream when it ends, and a store limits the resets of a connection.
	_ = s.stream.CloseSend()
	for range s.responses {
	}
	return s.err
}
