import AccessModel
import Cryptography
import MultiRaft
import struct Foundation.Data
import Primitives
import RPC
import RecordModel
import Routing
import StoreAPI
import SwiftProtobuf
import Synchronization
import WireProtocol

/// `etcdserverpb.Auth`. `EntryPoint.methods` says who may call each method.
package struct AuthService: PolicyService {
    let controller: AccessController
    package var store: any Store { controller.store }

    package init(_ controller: AccessController) { self.controller = controller }

    package var methods: [String: RPCMethod] {
        [
            MethodPath.Auth.authenticate: method(Etcdserverpb_AuthenticateRequest.self) {
                try await login($0, $1)
            },
            MethodPath.Auth.status: method(Etcdserverpb_AuthStatusRequest.self) { _, _ in
                let policy = try await snapshot().policy
                return Etcdserverpb_AuthStatusResponse.with {
                    ($0.header, $0.enabled, $0.authRevision) = (
                        header, policy.isEnabled, policy.revision
                    )
                }
            },
            MethodPath.Auth.enable: method(Etcdserverpb_AuthEnableRequest.self) { _, context in
                try await apply(
                    .enable(tokenKey: try Crypto.randomBytes(32)), "Auth/AuthEnable", context)
            },
            MethodPath.Auth.disable: change(Etcdserverpb_AuthDisableRequest.self) { _, _ in .disable
            },
            MethodPath.Auth.userAdd: change(Etcdserverpb_AuthUserAddRequest.self) { request, _ in
                guard request.options.noPassword else {
                    return .addUser(
                        request.name,
                        passwordHash: try await hash(request.password, request.hashedPassword))
                }
                return .addUser(request.name, passwordHash: nil)
            },
            MethodPath.Auth.userChangePassword: change(
                Etcdserverpb_AuthUserChangePasswordRequest.self
            ) { request, _ in
                .changePassword(
                    request.name,
                    passwordHash: try await hash(request.password, request.hashedPassword))
            },
            MethodPath.Auth.userDelete: change(Etcdserverpb_AuthUserDeleteRequest.self) {
                request, _ in .deleteUser(request.name)
            },
            MethodPath.Auth.userGrantRole: change(Etcdserverpb_AuthUserGrantRoleRequest.self) {
                request, _ in
                .grantRole(user: request.user, role: request.role)
            },
            MethodPath.Auth.userRevokeRole: change(Etcdserverpb_AuthUserRevokeRoleRequest.self) {
                request, _ in
                .revokeRole(user: request.name, role: request.role)
            },
            MethodPath.Auth.roleAdd: change(Etcdserverpb_AuthRoleAddRequest.self) { request, _ in
                .addRole(request.name)
            },
            MethodPath.Auth.roleDelete: change(Etcdserverpb_AuthRoleDeleteRequest.self) {
                request, _ in .deleteRole(request.role)
            },
            MethodPath.Auth.roleGrantPermission: change(
                Etcdserverpb_AuthRoleGrantPermissionRequest.self
            ) { request, keyspace in
                guard request.hasPerm else { throw EtcdError.permissionNotGiven }
                return .grantPermission(
                    role: request.name, try Permission(request.perm, in: keyspace))
            },
            MethodPath.Auth.roleRevokePermission: change(
                Etcdserverpb_AuthRoleRevokePermissionRequest.self
            ) { request, keyspace in
                .revokePermission(
                    role: request.role, keyspace, key: Bytes(request.key),
                    rangeEnd: Bytes(request.rangeEnd))
            },
            MethodPath.Auth.userGet: method(Etcdserverpb_AuthUserGetRequest.self) {
                try await user($0.name, $1)
            },
            MethodPath.Auth.roleGet: method(Etcdserverpb_AuthRoleGetRequest.self) {
                try await role($0.role, $1)
            },
            MethodPath.Auth.userList: method(Etcdserverpb_AuthUserListRequest.self) { _, context in
                let names = try await policy(for: context).users.keys.sorted(by: Self.bytewise)
                return Etcdserverpb_AuthUserListResponse.with {
                    ($0.header, $0.users) = (header, names)
                }
            },
            MethodPath.Auth.roleList: method(Etcdserverpb_AuthRoleListRequest.self) { _, context in
                let names = try await policy(for: context).roles.keys.sorted(by: Self.bytewise)
                return Etcdserverpb_AuthRoleListResponse.with {
                    ($0.header, $0.roles) = (header, names)
                }
            },
        ]
    }

    private var header: Etcdserverpb_ResponseHeader {
        store.header(revision: store.revision(of: .default) ?? .initial, keyspace: .default)
    }

    private static func bytewise(_ a: String, _ b: String) -> Bool {
        a.utf8.lexicographicallyPrecedes(b.utf8)
    }

    // MARK: Changes

    private func change<Request: Message>(
        _ type: Request.Type,
        _ make: @escaping @Sendable (Request, KeyspaceID) async throws -> PolicyChange
    ) -> RPCMethod {
        method(type) { request, context in
            try await apply(try await make(request, context.keyspace), "", context)
        }
    }

    /// The responses to all changes have the same single field.
    private func apply(_ change: PolicyChange, _ operation: String, _ context: RequestContext)
        async throws
        -> Etcdserverpb_AuthEnableResponse
    {
        try await controller.apply([change], named: operation, context)
        return .with { $0.header = header }
    }

    private func hash(_ password: String, _ hashed: String) async throws -> Bytes {
        guard hashed.isEmpty else {
            throw EtcdError.malformed("hashedPassword is not accepted: send the password")
        }
        guard !password.isEmpty else { throw EtcdError.malformed("the password is empty") }
        return try await controller.passwords.hash(password)
    }

    // MARK: Reads

    /// Its copy of the policy may be old, and other members have a quorum.
    private static let hung = EtcdError.notApplied(
        "this member's disk does not respond; log in at another member")

    /// Without a quorum, this member's copy: an operator must be able to log in and look.
    private func snapshot() async throws -> PolicySnapshot {
        let (waiting, wait) = AsyncThrowingStream<Never, any Error>.makeStream()
        controller.cache.confirm { _ in wait.finish() }
        // A member names a leader for a moment after the quorum is lost. A confirmation that begins then fails only
        // after the client's deadline.
        let leaderCheck = Task { [store] in
            while let status = store.status(of: .system), status.leader != nil {
                try await Task.sleep(for: .milliseconds(100))
                if status.ledTerm == nil, store.health(.system).sickness == .hung {
                    return wait.finish(throwing: Self.hung)
                }
            }
            wait.finish()
        }
        defer { leaderCheck.cancel() }
        for try await _ in waiting {}
        return controller.cache.snapshot
    }

    private func login(_ request: Etcdserverpb_AuthenticateRequest, _ context: RequestContext)
        async throws
        -> Etcdserverpb_AuthenticateResponse
    {
        let snapshot = try await snapshot()
        guard snapshot.isEnabled else { throw EtcdError.authNotEnabled }
        let principal = snapshot.principal(named: request.name)
        // An unknown name may be a mistyped password, so it is not logged.
        let isUser = snapshot.policy.users[request.name] != nil
        var entry = AuditEntry(
            .login, actor: isUser ? request.name : nil, operation: "Auth/Authenticate", context)
        let host =
            context.caller.address?.split(separator: ":").dropLast().joined(separator: ":") ?? ""
        let isRight: Bool
        do {
            isRight = try await controller.passwords.verify(
                request.password, against: snapshot.policy.users[request.name]?.passwordHash ?? [],
                user: entry.actor, host: host)
        } catch let denial as AccessDenial {
            controller.record(denial, entry)
            throw denial
        }
        guard isRight, let principal else {
            entry.outcome = AccessController.loginFailed
            controller.record(denied: entry)
            throw EtcdError.authFailed
        }
        entry.outcome = "ok"
        controller.logins.wrappingAdd(1, ordering: .relaxed)
        controller.audit.append(denial: entry)
        let token = try controller.tokens.issue(
            for: principal, key: snapshot.policy.tokenKey, nowSeconds: controller.nowSeconds)
        return .with { ($0.header, $0.token) = (header, token) }
    }

    /// - Parameter isOwn: whether the caller asks about themselves.
    private func requireAuditor(_ context: RequestContext, unless isOwn: (String) -> Bool)
        throws(AccessDenial)
    {
        guard let admission = context.ticket as? Admission, let principal = admission.principal,
            !principal.privileges.duties.contains(.audit), !isOwn(principal.name)
        else { return }
        controller.record(
            .permissionDenied(.duty(.audit)),
            AuditEntry(.denied, actor: principal.name, operation: admission.entry.name, context))
        throw .permissionDenied(.duty(.audit))
    }

    private func user(_ name: String, _ context: RequestContext) async throws
        -> Etcdserverpb_AuthUserGetResponse
    {
        let policy = try await policy(for: context)
        try requireAuditor(context) { $0 == name }
        guard let user = policy.users[name] else { throw PolicyRefusal.userNotFound }
        return .with { ($0.header, $0.roles) = (header, user.roles.sorted(by: Self.bytewise)) }
    }

    private func role(_ name: String, _ context: RequestContext) async throws
        -> Etcdserverpb_AuthRoleGetResponse
    {
        let policy = try await policy(for: context)
        try requireAuditor(context) { policy.users[$0]?.roles.contains(name) == true }
        let builtIn = BuiltInRole(rawValue: name)
        guard
            let permissions = policy.roles[name] ?? (builtIn == nil || builtIn == .root ? nil : [])
        else {
            throw PolicyRefusal.roleNotFound
        }
        return .with {
            $0.header = header
            $0.perm = permissions.filter { $0.keyspace == context.keyspace }.map(\.wire)
        }
    }
}

extension Permission {
    fileprivate init(_ wire: Authpb_Permission, in keyspace: KeyspaceID) throws(EtcdError) {
        guard let kind = UInt8(exactly: wire.permType.rawValue).flatMap(Kind.init) else {
            throw .malformed(
                "permission type \(wire.permType.rawValue): 0 is READ, 1 WRITE, 2 READWRITE")
        }
        self.init(
            keyspace: keyspace, kind: kind, key: Bytes(wire.key), rangeEnd: Bytes(wire.rangeEnd))
    }

    fileprivate var wire: Authpb_Permission {
        .with {
            $0.permType = Authpb_Permission.TypeEnum(rawValue: Int(kind.rawValue)) ?? .read
            ($0.key, $0.rangeEnd) = (Data(key), Data(rangeEnd))
        }
    }
}
