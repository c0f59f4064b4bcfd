import ArgumentParser
import Foundation
import OperatorTools
import SpineClient

/// RPC: `etcdserverpb.Maintenance/Snapshot`.
struct BackupExportEtcdCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "export-etcd", abstract: "Write one keyspace as a snapshot file for etcd.",
        discussion: """
            The file is clear text, and is no backup of the cluster: it lacks the other keyspaces, the users and the \
            index terms.
            """,
        examples: ["spinectl backup export-etcd spine.db --keyspace default"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @Flag(help: "Write the file although the cluster is encrypted at rest.")
    var allowUnencrypted = false
    @Argument(help: "The file to create.")
    var file: String

    func run() async throws {
        guard !FileManager.default.fileExists(atPath: file) else {
            throw ValidationError("\(file) exists; name a new file")
        }
        try await connection.run { client in
            let part = "\(file).part"
            let descriptor = open(part, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW, 0o600)
            guard descriptor >= 0 else {
                throw OperatorError("cannot create \(part): \(String(cString: strerror(errno)))")
            }
            let handle = FileHandle(fileDescriptor: descriptor, closeOnDealloc: true)
            defer { unlink(part) }
            try await client.exportEtcdSnapshot(allowsUnencrypted: allowUnencrypted) {
                try handle.write(contentsOf: $0)
            }
            try handle.synchronize()
            try FileManager.default.moveItem(atPath: part, toPath: file)
            try output.print(
                line: "OK", "\(file) has keyspace \(connection.keyspace), and no other",
                json: ["file": file, "keyspace": connection.keyspace])
        }
    }
}
