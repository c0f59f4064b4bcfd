import AccessModel
import StoreAPI

extension AccessController {
    /// Admits an HTTP request that reveals what the gRPC method at `path` does. It needs the same permission, counts
    /// against the same limits, and its denial is audited as `name`.
    ///
    /// - Returns: the request's ticket; nil while authentication is off. Call `responded` on it.
    package func admit(
        _ credentials: Credentials, like path: String, named name: String, _ context: RequestContext
    ) async throws(AccessDenial) -> Admission? {
        guard var entry = EntryPoint.methods[path], entry.auditing == .none, entry.refine == nil
        else { preconditionFailure("\(path) is not a method that only reads") }
        entry.name = name
        guard isEnabled else { return nil }
        let snapshot: PolicySnapshot =
            if let known = snapshot(for: entry) { known } else { try await confirmedSnapshot() }
        return try admit(
            credentials, to: entry, under: snapshot, isStream: false, bytes: 0, context
        ).get()
    }
}
