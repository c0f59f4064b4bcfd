import RPC
import Routing
import StoreAPI
import WireProtocol

/// `spine.v1.Members/GetFHIRPorts`, with which `spinectl` finds the FHIR port from a client endpoint.
package struct FHIRPortsService: StoreService {
    package let store: any Store
    private let response: Spine_V1_FHIRPortsResponse

    /// - Parameter clientHosts: where the client port listens.
    package init(
        store: any Store, listeners: [(host: String, port: Int, isSecure: Bool)],
        clientHosts: [String]
    ) {
        self.store = store
        response = Spine_V1_FHIRPortsResponse(listeners: listeners, clientHosts: clientHosts)
    }

    package var methods: [String: RPCMethod] {
        let get = unary(Spine_V1_FHIRPortsRequest.self) { _, call in call.succeed(response) }
        return [MethodPath.Members.getFHIRPorts: get]
    }
}
