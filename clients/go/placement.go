package skerry

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"skerry/internal/pb/kvpb"
)

const placementService = "/skerry.v1.Placement/"

// callMetadata provides the metadata of every call.
type callMetadata struct {
	token string
	// generation is the highest one that a member list has named. Members of earlier ones reject the call.
	generation atomic.Uint64
	// clusterID makes the Gateway service of another cluster reject the call. It is 0 until it is known.
	clusterID atomic.Uint64
}

func (m *callMetadata) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	metadata := map[string]string{}
	if m.token != "" {
		metadata["authorization"] = "Bearer " + m.token
	}
	if generation := m.generation.Load(); generation > 0 {
		metadata["skerry-generation"] = strconv.FormatUint(generation, 10)
	}
	if clusterID := m.clusterID.Load(); clusterID != 0 {
		metadata["skerry-cluster-id"] = strconv.FormatUint(clusterID, 10)
	}
	return metadata, nil
}

func (m *callMetadata) RequireTransportSecurity() bool { return false }

// placement sends calls to the member that responded last, and fails over to the next one.
type placement struct {
	ctx        context.Context
	configured []string
	dialer     *dialer
	metadata   *callMetadata

	mutex sync.Mutex
	// The first member receives the next call.
	members     []*server
	listVersion uint64
}

func newPlacement(ctx context.Context, addresses []string, dialer *dialer, metadata *callMetadata) *placement {
	p := &placement{ctx: ctx, configured: addresses, dialer: dialer, metadata: metadata}
	p.learn(&kvpb.MemberList{})
	return p
}

// learn updates the members. The configured addresses stay, because after a long disconnection they may be the
// only ones that still work.
func (p *placement) learn(list *kvpb.MemberList) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	generation := p.metadata.generation.Load()
	if list == nil || list.GetGeneration() < generation || list.GetGeneration() == generation && list.Version < p.listVersion {
		return
	}
	p.metadata.generation.Store(list.GetGeneration())
	p.listVersion = list.Version
	addresses := slices.Clone(p.configured)
	for _, member := range list.Members[:min(len(list.Members), placementMembersMax)] {
		addresses = append(addresses, member.Address)
	}
	p.members = slices.DeleteFunc(p.members, func(member *server) bool {
		isRemoved := !slices.Contains(addresses, member.address)
		if isRemoved {
			member.close()
		}
		return isRemoved
	})
	for _, address := range addresses {
		if address != "" && !slices.ContainsFunc(p.members, func(member *server) bool { return member.address == address }) {
			p.members = append(p.members, newServer(p.ctx, address, p.dialer, (*connection).greetMember))
		}
	}
}

func (p *placement) current() (member *server, count int) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	return p.members[0], len(p.members)
}

// leave moves on from a failed member. If several calls fail there, only the first one rotates.
func (p *placement) leave(member *server) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if p.members[0] == member {
		p.members = append(p.members[1:], member)
	}
}

// returnTo sends the next call to a member that is known to respond.
func (p *placement) returnTo(member *server) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if at := slices.Index(p.members, member); at > 0 {
		p.members = slices.Concat(p.members[at:], p.members[:at])
	}
}

type placementResponse interface{ GetError() *kvpb.Error }

// call repeats a call until a member responds or ctx ends.
func (p *placement) call(ctx context.Context, method string, request any, response placementResponse) *Error {
	problems := map[string]string{}
	misconfigured := 0
	// retryAfter is the longest pause that a busy member has asked for in the current round.
	var retryAfter time.Duration
	for failures := 1; ctx.Err() == nil && p.ctx.Err() == nil; failures++ {
		member, count := p.current()
		e, isMisconfigured := callMember(ctx, member, method, request, response)
		if e == nil {
			return nil
		}
		if !e.Retryable && !isMisconfigured {
			return e
		}
		// An attempt that the deadline has cut short fails for a less useful reason.
		if ctx.Err() == nil || problems[member.address] == "" {
			problems[member.address] = e.Message
		}
		if !isMisconfigured {
			misconfigured = 0
		} else if misconfigured++; misconfigured >= count {
			return e
		}
		p.leave(member)
		if e.Code == ErrServerBusy {
			retryAfter = max(retryAfter, retryHint(response.GetError()))
		}
		if failures%count == 0 {
			sleep(ctx, p.ctx.Done(), max(backoffDelay(failures/count-1), retryAfter))
			retryAfter = 0
		}
	}
	if p.ctx.Err() != nil {
		return closedError()
	}
	if ctx.Err() == context.Canceled {
		return interruptedError(ctx, nil)
	}
	message := fmt.Sprintf("no placement member served the call (%s); check that a majority runs at these addresses",
		strings.Join(slices.Sorted(maps.Values(problems)), "; "))
	return &Error{Code: ErrPlacementUnavailable, Message: message, Retryable: true, cause: ctx.Err()}
}

// callMember makes one attempt. A misconfigured member fails the call only if all others do too.
func callMember(ctx context.Context, member *server, method string, request any, response placementResponse) (_ *Error, isMisconfigured bool) {
	ctx, cancel := context.WithTimeout(ctx, placementCallTimeout)
	defer cancel()
	deadline, _ := ctx.Deadline()
	conn, err := member.connect(ctx, deadline)
	if err != nil {
		// gRPC keeps only the text of a handshake's error.
		if text := err.Error(); strings.Contains(text, "tls: ") {
			return &Error{Code: ErrPlacementUnavailable, Message: text + "; check Config.TLS"}, true
		}
		return &Error{Code: ErrPlacementUnavailable, Message: err.Error(), Retryable: true}, false
	}
	conn.calls.Add(1)
	defer conn.calls.Add(-1)
	err = conn.Invoke(ctx, placementService+method, request, response)
	switch {
	case status.Code(err) == codes.Unimplemented:
		return &Error{Code: ErrPlacementUnavailable, Message: member.address + " is not a Skerry placement member"}, true
	case err != nil:
		message := member.address + ": " + status.Convert(err).Message()
		return &Error{Code: ErrPlacementUnavailable, Message: message, Retryable: true}, false
	case response.GetError() != nil:
		e := classify(response.GetError()).toError()
		return e, e.Code == ErrClusterMismatch
	}
	return nil, false
}

// clusterVersionMin is the lowest cluster version at which the stores understand all requests of this client.
const clusterVersionMin = 13

// findCluster returns the cluster's id, and waits if the cluster is not bootstrapped yet.
func (p *placement) findCluster(ctx context.Context) (uint64, *Error) {
	for retries := 0; ; retries++ {
		var info kvpb.GetClusterInfoResponse
		if e := p.call(ctx, "GetClusterInfo", &kvpb.GetClusterInfoRequest{}, &info); e != nil {
			return 0, e
		}
		p.learn(info.MemberList)
		problem := errors.New("the cluster is not bootstrapped yet: start its stores")
		if version := max(1, info.ClusterVersion.GetActive()); info.ClusterId != 0 {
			if version >= clusterVersionMin {
				return info.ClusterId, nil
			}
			e := versionError(fmt.Sprintf("the cluster has version %d, but this client needs %d", version, clusterVersionMin))
			// A member that supports the version may be about to reach it.
			if info.SupportedVersions.GetMax() < clusterVersionMin {
				return 0, e
			}
			problem = e
		}
		if sleep(ctx, nil, backoffDelay(retries)); ctx.Err() != nil {
			return 0, interruptedError(ctx, problem)
		}
	}
}

func versionError(problem string) *Error {
	details := map[string]string{"reason": "VERSION_UNSUPPORTED"}
	return &Error{Code: ErrFailedPrecondition, Message: problem + ": upgrade the servers (docs/upgrading.md)", Details: details}
}
