import RPC
import ServiceSupport
import SwiftProtobuf
import WireProtocol

/// `etcdserverpb.Auth` of a store without users. A client that was given a user name asks for a token before
/// anything else, and goes on without one when it is told this (clientv3 `getToken`).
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
