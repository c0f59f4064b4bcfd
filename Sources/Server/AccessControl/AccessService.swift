import AccessModel
import AuditTrail
import Cryptography
import struct Foundation.Data
import Primitives
import RPC
import RecordModel
import Routing
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// `spine.v1.Access`. `EntryPoint.methods` says who may call each method.
package struct AccessService: PolicyService {
    let controller: AccessController
    package var store: any Store { controller.store }

    package init(_ controller: AccessController) { self.controller = controller }

    package var methods: [String: RPCMethod] {
        [
            MethodPath.Access.getPolicy: method(Spine_V1_AccessRequest.self) { _, context in
                let policy = try await policy(for: context)
                return Self.response(policy.withoutSecrets, of: policy)
            },
            MethodPath.Access.getOwnPolicy: method(Spine_V1_AccessRequest.self) { _, context in
                let caller = (context.ticket as? Admission)?.principal?.name
                let policy = try await policy(for: context).restricted(to: caller)
                return Self.response(policy, of: policy)
            },
            MethodPath.Access.lockUser: method(Spine_V1_LockUserRequest.self) { request, context in
                // Otherwise one stolen user with the role recovery could lock out every administrator but root.
                if request.name != Policy.rootUser,
                    controller.policy.users[request.name]?.roles.contains(BuiltInRole.root.rawValue)
                        == true,
                    (context.ticket as? Admission)?.principal?.privileges.duties.contains(
                        .administer) == false
                {
                    throw EtcdError.precondition(
                        "this user has the role root, so only an administrator can lock them")
                }
                try await controller.apply([.lockUser(request.name)], named: "", context)
                return Spine_V1_AccessResponse()
            },
            MethodPath.Access.unlockUser: change(Spine_V1_UnlockUserRequest.self) { request in
                // A restore erases the password, and a lock keeps it.
                if let user = controller.policy.users[request.name], !user.usesCertificateOnly,
                    !user.isLocked || user.passwordHash.isEmpty
                {
                    throw EtcdError.precondition(
                        "this user logs in with a password; set a new one, which unlocks them (spinectl user passwd)"
                    )
                }
                return [.unlockUser(request.name)]
            },
            MethodPath.Access.setLimits: change(Spine_V1_SetLimitsRequest.self) { request in
                let limits = TenantLimits(
                    requestsPerSecond: request.requestsPerSecond, watches: request.watches,
                    bytesInFlight: request.bytesInFlight)
                return [.setLimits(actor: request.actor, request.remove ? nil : limits)]
            },
            MethodPath.Access.setAuditing: method(Spine_V1_SetAuditingRequest.self) {
                try await setAuditing($0, $1)
            },
            MethodPath.Access.setTwoPersonRule: change(Spine_V1_SetTwoPersonRuleRequest.self) {
                [.setTwoPersonRule(isEnabled: $0.enabled)]
            },
            MethodPath.Access.setRecordPolicy: change(Spine_V1_SetRecordPolicyRequest.self) {
                [.setRecordPolicy(isEnforced: $0.enabled)]
            },
            MethodPath.Access.setApprover: change(Spine_V1_SetApproverRequest.self) { request in
                let key = Signer(parsing: request.publicKey)
                guard key != nil || request.publicKey.isEmpty else {
                    throw EtcdError.malformed(
                        "an approver's key is ed25519: and 64 hexadecimal digits")
                }
                return [.setApprover(request.name, key: key?.description)]
            },
            MethodPath.Access.submitApproval: method(Spine_V1_SubmitApprovalRequest.self) {
                request, _ in
                try await submit(Bytes(request.approval))
            },
            MethodPath.Access.restorePolicy: method(Spine_V1_RestorePolicyRequest.self) {
                try await restore($0, $1)
            },
            MethodPath.Access.getSigners: method(Spine_V1_AccessRequest.self) {
                try await signers($1)
            },
            MethodPath.Access.rotateSigners: method(Spine_V1_RotateSignersRequest.self) {
                try await rotate($0, $1)
            },
            MethodPath.Access.readAudit: method(Spine_V1_ReadAuditRequest.self) {
                try await readAudit($0, $1)
            },
            MethodPath.Access.findPatients: method(Spine_V1_FindPatientsRequest.self) {
                request, context in
                _ = try await policy(for: context)
                return try await controller.auditReplicas.findPatients(request)
            },
        ]
    }

    private static func response(_ shown: Policy, of policy: Policy) -> Spine_V1_AccessPolicy {
        .with { ($0.policy, $0.recordPolicy) = (Data(shown.encoded), policy.enforcesRecordPolicy) }
    }

    private func change<Request: Message>(
        _ type: Request.Type, _ make: @escaping @Sendable (Request) throws -> [PolicyChange]
    ) -> RPCMethod {
        method(type) { request, context in
            try await controller.apply(try make(request), named: "", context)
            return Spine_V1_AccessResponse()
        }
    }

    private func setAuditing(_ request: Spine_V1_SetAuditingRequest, _ context: RequestContext)
        async throws -> Spine_V1_AccessResponse
    {
        var changes: [PolicyChange] = []
        if request.keepBytes != 0 { changes.append(.setAuditBytesKept(request.keepBytes)) }
        if request.hasGroups { changes.append(.setAuditGroups(request.groups)) }
        if request.hasDurable { changes.append(.setAuditDurable(request.durable)) }
        if !request.keyspace.isEmpty || request.reads || request.writes {
            // A mistyped name must not leave the intended keyspace unaudited. A deleted one can be turned off.
            guard let keyspace = KeyspaceID(name: request.keyspace),
                store.location(of: keyspace) != .unknown || store.shards(of: keyspace) != nil
                    || !request.reads && !request.writes
            else {
                throw EtcdError.unknownKeyspace(request.keyspace)
            }
            if keyspace.isFHIR, !request.reads, !request.writes {
                try await requireLevelSix(context)
            }
            changes.append(.setAuditing(keyspace, reads: request.reads, writes: request.writes))
        }
        try await controller.apply(changes, named: "", context)
        return Spine_V1_AccessResponse()
    }

    private func requireLevelSix(_ context: RequestContext) async throws(EtcdError) {
        guard await store.awaitLevel(.six, context) else {
            throw .precondition(
                "turning off the auditing of a FHIR base needs cluster level 6 (spinectl upgrade status)"
            )
        }
    }

    private func submit(_ bytes: Bytes) async throws -> Spine_V1_AccessResponse {
        guard let approval = try? Approval(decoding: bytes),
            Signer(parsing: approval.signer)?.signed(approval.signedBytes, with: approval.signature)
                == true
        else {
            throw EtcdError.malformed("the approval is damaged, or its signature does not match")
        }
        try await controller.update { try $0.twoPerson.submit(approval, at: controller.now) }
        return Spine_V1_AccessResponse()
    }

    private func restore(_ request: Spine_V1_RestorePolicyRequest, _ context: RequestContext)
        async throws -> Spine_V1_AccessResponse
    {
        guard let backup = try? Policy(decoding: Bytes(request.policy)) else {
            throw EtcdError.malformed("the backup's users and roles cannot be decoded")
        }
        if !backup.unauditedBases.isEmpty { try await requireLevelSix(context) }
        let hash =
            request.rootPassword.isEmpty
            ? nil : try await controller.passwords.hash(request.rootPassword)
        try await controller.apply(
            [.restore(backup, rootPasswordHash: hash, tokenKey: try Crypto.randomBytes(32))],
            named: "Access/RestorePolicy", context)
        return Spine_V1_AccessResponse()
    }

    private func signers(_ context: RequestContext) async throws -> Spine_V1_Signers {
        let isEnabled = try await policy(for: context).isEnabled
        var response = Spine_V1_Signers()
        for kind in ClusterKey.allCases {
            guard let stored = try await kind.read(.linearizable, from: store) else { continue }
            let key = try stored.key()
            response.keys.append(
                .with {
                    ($0.name, $0.signer, $0.succession) = (
                        kind.rawValue, "\(key.signer)", Data(key.succession.encoded)
                    )
                    $0.exposed = stored.isExposed || !isEnabled
                })
        }
        return response
    }

    private func rotate(_ request: Spine_V1_RotateSignersRequest, _ context: RequestContext)
        async throws -> Spine_V1_AccessResponse
    {
        let kinds = request.names.compactMap(ClusterKey.init)
        guard !kinds.isEmpty, Set(kinds).count == request.names.count else {
            throw EtcdError.malformed("name the key backup, audit or both")
        }
        guard try await policy(for: context).isEnabled else {
            throw EtcdError.precondition(
                "any client could read a new key while authentication is off; spinectl auth enable rotates both"
            )
        }
        for kind in kinds { try await controller.rotate(kind) }
        return Spine_V1_AccessResponse()
    }

    private func readAudit(_ request: Spine_V1_ReadAuditRequest, _ context: RequestContext)
        async throws -> Spine_V1_ReadAuditResponse
    {
        let policy = try await policy(for: context)
        if !request.knowsGroups, !request.statusOnly,
            try await !controller.auditReplicas.groups(linearizable: false).isEmpty
        {
            throw EtcdError.precondition(
                "the audit log has groups, which this client would leave out; upgrade spinectl")
        }
        var response = try await controller.auditReplicas.read(request)
        (response.groupsWanted, response.durable) = (policy.auditGroups, policy.isAuditDurable)
        return response
    }
}
