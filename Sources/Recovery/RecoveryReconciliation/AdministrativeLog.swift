import AccessModel
import AuditTrail
import Cryptography
import Primitives
import RecordModel
import RecoveryRepository
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// The last successful request about each administrative fact, from the audit log.
package final class AdministrativeLog {
    package struct Request {
        package var actor: String
        package var time: UTCTime
        /// It removed the fact.
        var isRemoval: Bool
        /// It was made in a restored cluster, whose users only share their names with the old one's.
        var isTrusted: Bool = false
    }

    /// A period in which a user had the password that an excluded actor gave them.
    package struct Takeover {
        package var user: String
        package var request: Request
        /// When somebody set it again.
        package var end: UTCTime?
    }

    /// An intruder often gains rights before the first damage, by which the clean moment is found.
    private static let lookBackSeconds: Int64 = 86_400

    private(set) var latest: [AdministrativeFact: Request] = [:]
    /// Whether either copy of the log could be read without a problem.
    private(set) var wasRead: Bool = false
    private let attack: AttackScope
    /// By user, everybody who has set their credentials.
    private var sponsors: [String: [Request]] = [:]
    /// By user, those of them who have chosen the password.
    private var passwords: [String: [(request: Request, isNewUser: Bool)]] = [:]

    /// Reads the repository's copy, and the cluster's log if the caller may.
    package init(_ task: Reconciliation, _ cluster: (any ReconciledCluster)?) async throws {
        attack = task.attack
        let since: UTCTime = task.scope.clean.adding(seconds: -Self.lookBackSeconds)
        let (store, trust) = (task.chain.store, task.chain.trust)
        for objects in try await AuditObject.list(in: store).values {
            let verifier = AuditVerifier(
                signers: try await trust.auditSigners(in: store) { _ in },
                distrusted: trust.keys.distrusted, mayStartAnywhere: true)
            var reading = try AuditReading(verifier, since: since) { [self] in
                take($0, isTrusted: false)
            }
            var copy = AuditCopy(
                objects.filter { $0.chain == .system }, in: store, identities: task.identities)
            try await reading.read(copy: &copy)
            wasRead = wasRead || reading.problems.isEmpty
        }
        let isNewCluster: Bool = task.scope.method == .restore
        let isRead: Bool? = try await cluster?.readAuditLog(since: since) { [self] in
            take($0, isTrusted: isNewCluster)
        }
        if isRead == true { wasRead = true }
    }

    /// Of the users who are not excluded themselves, by name.
    package var takeovers: [Takeover] {
        var found: [Takeover] = []
        for user in passwords.keys.sorted() {
            let requests: [Request] = (passwords[user] ?? []).map(\.request).sorted {
                $0.time < $1.time
            }
            for (index, request) in requests.enumerated() {
                let end: UTCTime? = requests.dropFirst(index + 1).first?.time
                // Both copies of the log may have the entry.
                guard end != request.time, isExcluded(request),
                    !attack.covers(actor: user, at: request.time)
                else { continue }
                found.append(Takeover(user: user, request: request, end: end))
            }
        }
        return found
    }

    /// Whether an excluded actor made the last keyspace with this name.
    package func isForged(keyspace name: String) -> Bool {
        latest[.created(keyspace: name)].map(isExcluded) == true
    }

    /// Whether an honest administrator has changed the user's password by then, which ends a theft.
    func isRenewed(_ user: String, after clean: UTCTime, by time: UTCTime) -> Bool {
        let last = passwords[user]?.filter { $0.request.time < time }.max {
            $0.request.time < $1.request.time
        }
        guard let last else { return false }
        return !last.isNewUser && last.request.time > clean && !isExcluded(last.request)
    }

    /// Whether some rule names its actor, whatever the rule's period is.
    func isNamed(_ request: Request) -> Bool { !request.isTrusted && attack.names(request.actor) }

    /// A user whose credentials an excluded actor has set counts as excluded, until somebody else sets them.
    func isExcluded(_ request: Request) -> Bool {
        var next: Request? = request
        while let request = next, !request.isTrusted {
            if attack.covers(actor: request.actor, at: request.time) { return true }
            next = sponsors[request.actor]?.filter { $0.time < request.time }.max {
                $0.time < $1.time
            }
        }
        return false
    }

    private func take(_ entry: AuditEntry, isTrusted: Bool) {
        func isMethod(_ path: String) -> Bool { path.hasSuffix("." + entry.operation) }
        // No result is logged once authentication is off.
        guard
            entry.kind == .result && entry.outcome == "ok"
                || entry.kind == .request && isMethod(MethodPath.Auth.disable),
            !entry.actor.isEmpty
        else { return }
        // A request that was cut short in the log does not parse, and its change stays without an author.
        func request<Body: Message>(_ path: String, _ type: Body.Type) -> Body? {
            isMethod(path) ? try? Body(textFormatString: entry.detail) : nil
        }
        let made = Request(
            actor: entry.actor, time: entry.time, isRemoval: false, isTrusted: isTrusted)
        func note(_ fact: AdministrativeFact, isRemoval: Bool = false) {
            var request: Request = made
            request.isRemoval = isRemoval
            if case .password(let user) = fact { sponsors[user, default: []].append(request) }
            if latest[fact]?.time ?? entry.time <= entry.time { latest[fact] = request }
        }
        typealias Auth = MethodPath.Auth
        if let add = request(Auth.userAdd, Etcdserverpb_AuthUserAddRequest.self) {
            note(.user(add.name))
            note(.password(user: add.name))
            passwords[add.name, default: []].append((made, true))
        } else if let delete = request(Auth.userDelete, Etcdserverpb_AuthUserDeleteRequest.self) {
            note(.user(delete.name), isRemoval: true)
        } else if let change = request(
            Auth.userChangePassword, Etcdserverpb_AuthUserChangePasswordRequest.self)
        {
            note(.password(user: change.name))
            passwords[change.name, default: []].append((made, false))
        } else if let lock = request(MethodPath.Access.lockUser, Spine_V1_LockUserRequest.self) {
            note(.password(user: lock.name))
        } else if let unlock = request(
            MethodPath.Access.unlockUser, Spine_V1_UnlockUserRequest.self)
        {
            note(.password(user: unlock.name))
        } else if let grant = request(
            Auth.userGrantRole, Etcdserverpb_AuthUserGrantRoleRequest.self)
        {
            note(.grant(user: grant.user, role: grant.role))
        } else if let revoke = request(
            Auth.userRevokeRole, Etcdserverpb_AuthUserRevokeRoleRequest.self)
        {
            note(.grant(user: revoke.name, role: revoke.role), isRemoval: true)
        } else if let add = request(Auth.roleAdd, Etcdserverpb_AuthRoleAddRequest.self) {
            note(.role(add.name))
        } else if let delete = request(Auth.roleDelete, Etcdserverpb_AuthRoleDeleteRequest.self) {
            note(.role(delete.role), isRemoval: true)
        } else if let grant = request(
            Auth.roleGrantPermission, Etcdserverpb_AuthRoleGrantPermissionRequest.self)
        {
            note(
                .permission(
                    role: grant.name, keyspace: entry.keyspace, key: Bytes(grant.perm.key),
                    rangeEnd: Bytes(grant.perm.rangeEnd)))
        } else if let revoke = request(
            Auth.roleRevokePermission, Etcdserverpb_AuthRoleRevokePermissionRequest.self)
        {
            note(
                .permission(
                    role: revoke.role, keyspace: entry.keyspace, key: Bytes(revoke.key),
                    rangeEnd: Bytes(revoke.rangeEnd)), isRemoval: true)
        } else if let limits = request(MethodPath.Access.setLimits, Spine_V1_SetLimitsRequest.self)
        {
            note(.limits(actor: limits.actor))
        } else if let create = request(
            MethodPath.Keyspaces.create, Spine_V1_CreateKeyspaceRequest.self)
        {
            note(.created(keyspace: create.name))
        } else if let create = request(
            MethodPath.Keyspaces.createSplit, Spine_V1_CreateSplitKeyspaceRequest.self)
        {
            note(.created(keyspace: create.name))
        } else if let delete = request(
            MethodPath.Keyspaces.delete, Spine_V1_DeleteKeyspaceRequest.self)
        {
            note(.original(keyspace: delete.name), isRemoval: true)
        } else if let begin = request(
            MethodPath.Recovery.beginRestore, Spine_V1_BeginRestoreRequest.self)
        {
            note(.load(keyspace: String(begin.keyspace.prefix { $0 != "." })))
        } else if isMethod(MethodPath.Settings.set) {
            for name in ClusterSettings.Name.allCases
            where entry.detail.hasPrefix("name: \"\(name.rawValue)\"") {
                note(.setting(name))
            }
        } else if isMethod(MethodPath.Access.setApprover) {
            // The detail is `remove "NAME"`, or `enrol "NAME" with "KEY"`.
            let words: [Substring] = entry.detail.split(
                separator: " ", omittingEmptySubsequences: false)
            let isRemoval: Bool = words.first == "remove"
            let name: String = words.dropFirst().dropLast(isRemoval ? 0 : 2).joined(separator: " ")
            note(.approver(quotedName: name), isRemoval: isRemoval)
        } else {
            let others: [(path: String, fact: AdministrativeFact)] = [
                (MethodPath.Records.setRetention, .retention(keyspace: entry.keyspace.whole.name)),
                (Auth.disable, .authentication), (MethodPath.Access.setAuditing, .auditing),
                (MethodPath.Access.setRecordPolicy, .recordPolicy),
                (MethodPath.Access.setTwoPersonRule, .twoPersonRule),
                (MethodPath.Backup.enable, .backups), (MethodPath.Backup.disable, .backups),
            ]
            for other in others where isMethod(other.path) { note(other.fact) }
        }
    }
}

extension AuditReading {
    /// A search for all entries since a time.
    init(_ verifier: AuditVerifier, since: UTCTime, _ visit: @escaping (AuditEntry) -> Void) throws
    {
        var filter = AuditFilter()
        filter.since = since
        self.init(verifier, selecting: try AuditSelection(filter)) { _, entries in
            for entry in entries where entry.time >= since { visit(entry) }
            return true
        }
    }
}
