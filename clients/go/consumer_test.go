package skerry

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"skerry/internal/pb/gatewaypb"
)

// startConsumer returns the contexts of the handlers, each of which succeeds when finish receives an element.
func startConsumer(t *testing.T, db *Client, options ConsumeOptions) (handlers <-chan context.Context, finish chan<- bool) {
	started, finished := make(chan context.Context, 9), make(chan bool)
	go db.Queue("q").Consume(t.Context(), func(ctx context.Context, _ Message) error {
		started <- ctx
		select {
		case <-finished:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}, options)
	return started, finished
}

func (call fakeCall) deliver(t *testing.T, id uint64, receipt string) {
	delivery := &gatewaypb.Delivery{DeliveryId: id, Receipt: []byte(receipt)}
	check(t, call.SendMsg(&gatewaypb.ConsumeResponse{Response: &gatewaypb.ConsumeResponse_Delivery{Delivery: delivery}}))
}

// nextEvent skips the requests that only confirm.
func (call fakeCall) nextEvent(t *testing.T) *gatewaypb.ConsumeRequest {
	for {
		request := new(gatewaypb.ConsumeRequest)
		if check(t, call.RecvMsg(request)); !request.GetConfirm() || len(request.Finished) > 0 {
			return request
		}
	}
}

func (call fakeCall) handOver(t *testing.T, id uint64, receipt string, validFor time.Duration) {
	call.deliver(t, id, receipt)
	expect(t, call.nextEvent(t).GetAccept(), id)
	claim := &gatewaypb.Claim{Receipt: []byte(receipt), ValidForMs: uint32(validFor.Milliseconds())}
	accepted := &gatewaypb.AcceptedDelivery{DeliveryId: id, Claim: claim}
	check(t, call.SendMsg(&gatewaypb.ConsumeResponse{Response: &gatewaypb.ConsumeResponse_Accepted{Accepted: accepted}}))
}

func TestHandlerOutlivesItsStream(t *testing.T) {
	cluster := startFakeCluster(t)
	handlers, finish := startConsumer(t, cluster.connect(Config{}), ConsumeOptions{Concurrency: 2, VisibilityTimeout: time.Hour})
	first := cluster.nextCall(&gatewaypb.ConsumeRequest{})
	first.handOver(t, 1, "started", time.Hour)
	handler := receive(t, handlers)
	first.deliver(t, 2, "unstarted")
	expect(t, first.nextEvent(t).GetAccept(), 2)
	first.end <- errBroken

	var second fakeCall
	var restart gatewaypb.ConsumeRequest
	var settle gatewaypb.SettleClaimsRequest
	for range 2 {
		call := receive(t, cluster.calls)
		if method, _ := grpc.MethodFromServerStream(call.ServerStream); method == gatewayService+"Consume" {
			second = call
			check(t, call.RecvMsg(&restart))
			continue
		}
		check(t, call.RecvMsg(&settle))
		check(t, call.SendMsg(&gatewaypb.SettleClaimsResponse{}))
		call.end <- nil
	}
	expect(t, restart.Unfinished, [][]byte{[]byte("started")})
	expect(t, settle.Settlements[0].GetRelease() && string(settle.Settlements[0].Receipt) == "unstarted", true)
	check(t, handler.Err())

	finish <- true
	// A store that has not been upgraded lacks the call.
	cluster.nextCall(&settle).end <- status.Error(codes.Unimplemented, "unknown method")
	call := cluster.nextCall(&settle)
	expect(t, settle.Settlements[0].GetAck() && string(settle.Settlements[0].Receipt) == "started", true)
	check(t, call.SendMsg(&gatewaypb.SettleClaimsResponse{}))
	call.end <- nil
	expect(t, second.nextEvent(t).Finished, restart.Unfinished)
}

func TestLostClaimCancelsItsHandler(t *testing.T) {
	cluster := startFakeCluster(t)
	handlers, _ := startConsumer(t, cluster.connect(Config{}), ConsumeOptions{VisibilityTimeout: 8 * time.Second})
	cluster.nextCall(&gatewaypb.ConsumeRequest{}).handOver(t, 1, "receipt", 6*time.Second)
	var request gatewaypb.RenewClaimsRequest
	renewal := cluster.nextCall(&request)
	expect(t, request.Receipts, [][]byte{[]byte("receipt")})
	check(t, renewal.SendMsg(&gatewaypb.RenewClaimsResponse{Claims: []*gatewaypb.Claim{{}}}))
	renewal.end <- nil
	handler := receive(t, handlers)
	receive(t, handler.Done())
	expectError(t, context.Cause(handler), ErrDeadlineExceeded)
}
