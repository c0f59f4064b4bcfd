import AccessModel
import RPC
import RecordModel
import Routing
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// What `AuthService` and `AccessService` share.
protocol PolicyService: StoreService {
    var controller: AccessController { get }
}

extension PolicyService {
    func method<Request: Message, Response: Message>(
        _ type: Request.Type,
        _ handle: @escaping @Sendable (Request, RequestContext) async throws -> Response
    ) -> RPCMethod {
        unary(type) { request, call throws(EtcdError) in
            let context = call.context(try call.keyspace())
            Task {
                do { call.succeed(try await handle(request, context)) } catch {
                    call.fail(EtcdError(policy: error))
                }
            }
        }
    }

    /// The current policy, for a request that only reads it.
    func policy(for context: RequestContext) async throws -> Policy {
        let policy = try await controller.cache.confirm().get().policy
        if policy.isEnabled, (context.ticket as? Admission)?.principal == nil {
            throw AccessDenial.noCredentials
        }
        return policy
    }
}

extension EtcdError {
    init(policy error: any Error) {
        switch error {
        case let error as EtcdError: self = error
        case let error as NodeError: self.init(error)
        case let denial as AccessDenial: self.init(denial)
        case let refusal as PolicyRefusal: self.init(refusal)
        default: self.init(13, "spine: \(error)")
        }
    }

    private init(_ refusal: PolicyRefusal) {
        switch refusal {
        case .rootUserMissing: self = .rootUserMissing
        case .rootRoleMissing: self = .rootRoleMissing
        case .userExists: self = .userExists
        case .userEmpty: self = .userEmpty
        case .userNotFound: self = .userNotFound
        case .roleExists: self = .roleExists
        case .roleEmpty: self = .roleEmpty
        case .roleNotFound: self = .roleNotFound
        case .roleNotGranted: self = .roleNotGranted
        case .permissionNotGranted: self = .permissionNotGranted
        case .invalidManagement: self = .invalidAuthManagement
        case .invalid(let reason): self = .malformed(reason)
        }
    }
}
