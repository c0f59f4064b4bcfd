import RPC
import ServiceSupport
import WireProtocol

extension KeyspaceRouter {
    /// As `routing`, but `Backup/Reinstate` goes to a replica of the FHIR base that it writes to. The other methods of its
    /// service need the built-in keyspaces.
    func routingWithBases(_ methods: [String: RPCMethod]) -> [String: RPCMethod] {
        var routed = routing(methods)
        let (path, alike) = (MethodPath.Backup.reinstate, MethodPath.Maintenance.snapshot)
        routed[path] = methods[path].flatMap { routing([alike: $0])[alike] }
        return routed
    }
}
