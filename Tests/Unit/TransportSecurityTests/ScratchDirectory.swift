import OperatorTools
import Foundation

/// A temporary path for `CertificateDirectory`, deleted with this object.
final class ScratchDirectory {
    let path = FileManager.default.temporaryDirectory.appending(path: UUID().uuidString).path()

    deinit { try? FileManager.default.removeItem(atPath: path) }

    subscript(file: String) -> String { "\(path)/\(file)" }

    /// Returns the names of the new certificates.
    @discardableResult
    func create(
        members: [String] = [], hosts: [String] = [], clients: [String] = [], now: Date = Date()
    )
        throws -> [String]
    {
        let plan = try CertificatePlan(members: members, hosts: hosts, clients: clients, days: 1)
        return try CertificateDirectory.create(plan, in: path, now: now).map(\.name)
    }

    func contents() throws -> [String: Data] {
        var files: [String: Data] = [:]
        for name in try FileManager.default.contentsOfDirectory(atPath: path) {
            files[name] = FileManager.default.contents(atPath: self[name])
        }
        return files
    }
}

/// The description of the error that `body` throws.
func failure(_ body: () throws -> Void) -> String {
    do {
        try body()
        return "no error"
    } catch {
        return "\(error)"
    }
}
