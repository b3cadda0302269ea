// Package guard decides who may call which gRPC method. A caller is a member, which its certificate shows, or holds a
// token. A method that is not in the table is refused.
//
// This package is not part of Kring's public Go API: any release may change it.
package guard

import (
	"context"
	"maps"
	"path"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// Roles is a set of roles.
type Roles uint8

// The roles in certificates. A coordinator may call everything, because it forwards the calls of others.
const (
	Coordinator Roles = 1 << iota
	Node
	Gateway
	Admin
)

var roleNames = map[string]Roles{"coordinator": Coordinator, "node": Node, "gateway": Gateway, "admin": Admin}

// Token says which tokens are enough without a certificate.
type Token uint8

// The kinds of a Token.
const (
	NoToken    Token = iota
	KeyToken         // the handler checks the rights to the keys
	AnyToken         // any valid one
	AdminToken       // an administrator's token
)

type rule struct {
	roles Roles
	token Token
}

const allRoles = Coordinator | Node | Gateway | Admin

// rules has every method. A member's certificate says nothing about what the users of a gateway may do. So a gateway
// forwards their tokens with administrative calls.
var rules = map[string]rule{
	kringv1.CoordinatorService_Register_FullMethodName:          {Node, NoToken},
	kringv1.CoordinatorService_Heartbeat_FullMethodName:         {Node | Gateway, NoToken},
	kringv1.CoordinatorService_Locate_FullMethodName:            {allRoles, AnyToken},
	kringv1.CoordinatorService_WatchRing_FullMethodName:         {allRoles, AnyToken},
	kringv1.CoordinatorService_GetCluster_FullMethodName:        {allRoles, AnyToken},
	kringv1.CoordinatorService_ChangePartition_FullMethodName:   {Node, NoToken},
	kringv1.CoordinatorService_ChangePartitions_FullMethodName:  {Node, NoToken},
	kringv1.CoordinatorService_RecoverPartitions_FullMethodName: {Admin, AdminToken},
	kringv1.CoordinatorService_RaiseLevel_FullMethodName:        {Admin, AdminToken},

	kringv1.CoordinatorsService_ListCoordinators_FullMethodName:    {allRoles, AnyToken},
	kringv1.CoordinatorsService_GetCoordinatorState_FullMethodName: {Admin, AdminToken},
	kringv1.CoordinatorsService_AddCoordinator_FullMethodName:      {Admin, AdminToken},
	kringv1.CoordinatorsService_RemoveCoordinator_FullMethodName:   {Admin, AdminToken},
	kringv1.CoordinatorsService_ReplaceCoordinator_FullMethodName:  {Admin, AdminToken},
	kringv1.CoordinatorsService_Backup_FullMethodName:              {Admin, AdminToken},
	kringv1.CoordinatorsService_AcceptMissing_FullMethodName:       {Admin, AdminToken},

	kringv1.DataService_Batch_FullMethodName:       {Node | Gateway, KeyToken},
	kringv1.DataService_Single_FullMethodName:      {Node | Gateway, KeyToken},
	kringv1.DataService_Scan_FullMethodName:        {Node | Gateway, KeyToken},
	kringv1.DataService_CountCopies_FullMethodName: {Node | Gateway | Admin, AdminToken},
	kringv1.DataService_GetBusy_FullMethodName:     {Gateway | Admin, AdminToken}, // it names keys
	kringv1.DataService_NoteBusy_FullMethodName:    {Node | Gateway, NoToken},

	kringv1.ClientService_ReportCalls_FullMethodName: {Node | Gateway, AnyToken},

	kringv1.CheckService_StartCheck_FullMethodName: {Gateway | Admin, AdminToken},
	kringv1.CheckService_GetCheck_FullMethodName:   {Gateway | Admin, AdminToken}, // it may name a damaged key
	kringv1.CheckService_GetDigest_FullMethodName:  {Node, NoToken},
	kringv1.CheckService_GetValue_FullMethodName:   {Node, NoToken},
	kringv1.CheckService_ReadRange_FullMethodName:  {Node, NoToken},

	kringv1.FeedService_Feed_FullMethodName: {Node | Gateway, KeyToken},

	kringv1.OperationsService_StartOperation_FullMethodName:  {Admin, AdminToken},
	kringv1.OperationsService_ChangeOperation_FullMethodName: {Admin, AdminToken},
	kringv1.OperationsService_ListOperations_FullMethodName:  {allRoles, AnyToken},
	kringv1.OperationsService_SetDefaultTTL_FullMethodName:   {Admin, AdminToken},
	kringv1.OperationsService_SetSideline_FullMethodName:     {Admin, AdminToken},
	kringv1.OperationsService_SetPrimaryZones_FullMethodName: {Admin, AdminToken},
	kringv1.OperationsService_SetRebalance_FullMethodName:    {Admin, AdminToken},
	kringv1.OperationsService_GetRebalance_FullMethodName:    {allRoles, AnyToken},
	kringv1.OperationsService_WatchEvents_FullMethodName:     {allRoles, AnyToken},

	kringv1.DiagnosisService_GetDiagnosis_FullMethodName: {Admin, AdminToken},

	kringv1.PeerService_Exchange_FullMethodName:  {Node, NoToken},
	kringv1.PeerService_Snapshot_FullMethodName:  {Node, NoToken},
	kringv1.PeerService_Snapshots_FullMethodName: {Node, NoToken},

	kringv1.RecordsService_GetRecords_FullMethodName: {Admin, NoToken},
	kringv1.RecordsService_GetAccess_FullMethodName:  {Node | Gateway | Admin, NoToken},

	// A relayed connection has no rights of its own: the other node checks the client's certificate and token.
	kringv1.RelayService_Connect_FullMethodName: {allRoles, AnyToken},
	kringv1.RelayService_Echo_FullMethodName:    {allRoles, AnyToken},

	kringv1.AccessService_PutToken_FullMethodName:    {Admin, AdminToken},
	kringv1.AccessService_RevokeToken_FullMethodName: {Admin, AdminToken},
	kringv1.AccessService_ListTokens_FullMethodName:  {Admin, AdminToken},

	kringv1.UsageService_GetUsage_FullMethodName: {Node | Gateway, NoToken}, // the gateway names the prefixes that its caller may read

	// Gateways check the tokens of backups and restores. A node may contain a gateway.
	kringv1.BackupService_HoldWrites_FullMethodName:           {Node | Gateway, NoToken},
	kringv1.BackupService_GetPositions_FullMethodName:         {Node | Gateway, NoToken},
	kringv1.BackupService_ReadPage_FullMethodName:             {Node | Gateway, NoToken},
	kringv1.BackupService_ReadLogs_FullMethodName:             {Node | Gateway, NoToken},
	kringv1.BackupService_ReserveBytes_FullMethodName:         {Node | Gateway, NoToken},
	kringv1.BackupControlService_NoteBackup_FullMethodName:    {Node | Gateway, NoToken},
	kringv1.BackupControlService_RaiseVersions_FullMethodName: {Admin, AdminToken},

	kringv1.FenceService_AwaitFence_FullMethodName:         {Node | Gateway, NoToken},
	kringv1.FenceControlService_NoteStandby_FullMethodName: {Node | Gateway, NoToken},
	kringv1.FenceControlService_ChangeFence_FullMethodName: {Admin, AdminToken},
}

// Methods returns all methods, sorted.
func Methods() []string { return slices.Sorted(maps.Keys(rules)) }

// RoleNamed returns the role that a certificate names.
func RoleNamed(name string) Roles { return roleNames[name] }

// Caller says who calls.
type Caller struct {
	Plain bool  // the connection is plain: the caller may call everything, as without identities
	Roles Roles // 0: no certificate
	Token string
	// Behalf: a coordinator forwards the call of somebody who has only Token. The called one may know newer tokens than
	// the coordinator, so it checks Token again.
	Behalf bool
}

// CallerOf returns the caller of the gRPC call with this context.
func CallerOf(ctx context.Context) Caller {
	var c Caller
	if values := metadata.ValueFromIncomingContext(ctx, behalfHeader); len(values) > 0 {
		c.Token, c.Behalf = strings.TrimPrefix(values[0], bearerPrefix), true
	} else if values := metadata.ValueFromIncomingContext(ctx, authorizationHeader); len(values) > 0 {
		c.Token = strings.TrimPrefix(values[0], bearerPrefix)
	}
	p, ok := peer.FromContext(ctx)
	if !ok {
		return c
	}
	secured, ok := p.AuthInfo.(credentials.TLSInfo)
	if !ok {
		c.Plain = true
		return c
	}
	if chain := secured.State.PeerCertificates; len(chain) > 0 { // verified in the handshake
		for _, u := range chain[0].URIs {
			c.Roles |= roleNames[u.Host]
		}
	}
	return c
}

// Name returns who c is, for logs. nameOf returns the name of a token.
func (c Caller) Name(nameOf func(secret string) string) string {
	if c.Token != "" {
		return "token " + nameOf(c.Token)
	}
	for name, role := range roleNames {
		if c.Roles&role != 0 {
			return name
		}
	}
	return "nobody"
}

// AddressOf returns the address of the caller of the gRPC call with this context.
func AddressOf(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok && p.Addr != nil {
		return p.Addr.String()
	}
	return ""
}

const (
	authorizationHeader = "authorization"
	behalfHeader        = "kring-on-behalf-of"
	bearerPrefix        = "Bearer "
)

// WithToken adds a token to the calls with the returned context. An empty token adds nothing.
func WithToken(ctx context.Context, token string) context.Context {
	if token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, authorizationHeader, bearerPrefix+token)
}

// OnBehalf marks the calls with the returned context as those of the holder of a token; see Caller.Behalf. An empty
// token is that of an anonymous caller.
func OnBehalf(ctx context.Context, token string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, behalfHeader, bearerPrefix+token)
}

// Decide returns an error unless c may call method. needs is what the caller's token must be, if the certificate is not
// enough.
func (c Caller) Decide(method string) (needs Token, err error) {
	r, known := rules[method]
	switch {
	case !known:
		return NoToken, kverr.Newf(kverr.Forbidden, "no caller may use %s", method)
	case c.Behalf && c.Roles&Coordinator != 0 && r.token != NoToken:
		return r.token, nil
	case c.Plain, c.Roles&(r.roles|Coordinator) != 0:
		return NoToken, nil
	case r.token == NoToken:
		return NoToken, kverr.New(kverr.Forbidden, "only members of the cluster may call this, and the certificate is not that of one")
	}
	return r.token, nil
}

// Check verifies a token. It gets the kind that the method needs, and may change the context for the handler.
type Check func(ctx context.Context, token string, needs Token) (context.Context, error)

// Audit receives every call with which an administrator, or a gateway for one, changes something. It also receives every
// refused call.
type Audit func(ctx context.Context, method string, c Caller, err error)

// ServerOptions returns the interceptors of a gRPC server.
func ServerOptions(check Check, audit Audit) []grpc.ServerOption {
	admit := func(ctx context.Context, method string) (context.Context, error) {
		caller := CallerOf(ctx)
		needs, err := caller.Decide(method)
		if err == nil && needs != NoToken {
			ctx, err = check(ctx, caller.Token, needs)
		}
		if err != nil || rules[method].token == AdminToken && !isReadOnlyMethod(method) && !caller.Plain && caller.Roles&Coordinator == 0 {
			audit(ctx, method, caller, err)
		}
		return ctx, kverr.ToGRPC(err)
	}
	return []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
			ctx, err := admit(ctx, info.FullMethod)
			if err != nil {
				return nil, err
			}
			return handler(ctx, req)
		}),
		grpc.ChainStreamInterceptor(func(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
			ctx, err := admit(stream.Context(), info.FullMethod)
			if err != nil {
				return err
			}
			if ctx != stream.Context() {
				stream = &contextStream{ServerStream: stream, ctx: ctx}
			}
			return handler(srv, stream)
		}),
	}
}

// isReadOnlyMethod reports whether a method changes nothing, according to its name.
func isReadOnlyMethod(method string) bool {
	name := path.Base(method)
	return strings.HasPrefix(name, "List") || strings.HasPrefix(name, "Get") || strings.HasPrefix(name, "Count")
}

// contextStream is a stream with another context.
type contextStream struct {
	grpc.ServerStream
	ctx context.Context //nolint:containedctx // the stream's own
}

func (s *contextStream) Context() context.Context { return s.ctx }
