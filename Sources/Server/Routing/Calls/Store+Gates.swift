import RPC
import StoreAPI
import WireProtocol

extension Store {
    /// For the servers of the clients' ports, which refuse so before a request has been decoded.
    package var gates: [String: RPCGate] {
        let refusal = RPCStatus(EtcdError.tooManyRequests)
        let reads = RPCGate(refusal: refusal) { self.takesReads }
        let writes = RPCGate(refusal: refusal) { self.takesWrites }
        return [
            MethodPath.KV.range: reads,
            MethodPath.KV.put: writes,
            MethodPath.KV.deleteRange: writes,
            // Nearly all of them write; of the others the service asks for room among the reads.
            MethodPath.KV.txn: writes,
            MethodPath.Records.get: reads,
            MethodPath.Records.query: reads,
            MethodPath.Records.history: reads,
            MethodPath.Records.write: writes,
        ]
    }
}
