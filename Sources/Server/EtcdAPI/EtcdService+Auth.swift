import RPC
import Routing
import SwiftProtobuf
import WireProtocol

/// `etcdserverpb.Auth` of a store without access control; `spined` serves `AuthService` instead. A client with a user
/// name asks for a token first, and continues without one after this error (clientv3 `getToken`).
extension EtcdService {
    var authMethods: [String: RPCMethod] {
        [
            // Whatever the request says: its fields are not read.
            MethodPath.Auth.authenticate: unary(Google_Protobuf_Empty.self) { _, call in
                call.fail(.authNotEnabled)
            }
        ]
    }
}
