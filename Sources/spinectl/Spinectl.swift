import ArgumentParser
import Foundation
import SpineClient
import Synchronization
import WireProtocol

/// The operators' CLI: one file per verb; what verbs share is `ConnectionOptions` and `Output`.
///
/// Exit codes: 0 done; 1 refused, or nobody could be reached: certainly not done; 3 the outcome of
/// a write is not known; 64 the command line is wrong.
@main
struct Spinectl: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "spinectl",
        abstract: "Reads, writes and looks after a Spine record store.",
        version: "spinectl 0.2.0-dev",
        subcommands: [
            PutCommand.self, GetCommand.self, DeleteCommand.self, TxnCommand.self,
            AuthCommand.self, UserCommand.self, RoleCommand.self, AuditCommand.self,
            ApprovalCommand.self,
            QueryCommand.self, HistoryCommand.self, StatusCommand.self, MembersCommand.self,
            MemberCommand.self, ZonesCommand.self, AlarmCommand.self, RetentionCommand.self,
            HoldCommand.self, SnapshotCommand.self, BackupCommand.self, DrillCommand.self,
            UpgradeCommand.self, FHIRCommand.self, CertCommand.self,
        ])

    static func main() async {
        await main(ArgumentOrder.verbFirst(Array(CommandLine.arguments.dropFirst())))
    }
}

/// How the cluster is reached. The same for every verb that talks to one.
struct ConnectionOptions: ParsableArguments {
    static let defaultEndpoints = "127.0.0.1:2379"

    @Option(help: "Comma-separated HOST:PORT; the first that answers is used.")
    var endpoints = defaultEndpoints
    @Option(
        name: .customLong("keyspace"),
        help: ArgumentHelp("Which keyspace is meant. (default: default)", valueName: "keyspace"))
    var namedKeyspace: String?

    var keyspace: String { namedKeyspace ?? "default" }
    @Option(help: "Seconds for a call, over all endpoints.")
    var timeout = 10.0
    @Option(help: "PEM file of the authorities that may have signed the server's certificate.")
    var cacert = ""
    @Option(help: "PEM file of the certificate that is shown to the server.")
    var cert = ""
    @Option(help: "PEM file of that certificate's key.")
    var key = ""
    @Option(
        help: ArgumentHelp(
            "A file with one line, user:password. (default: $SPINE_CREDENTIALS_FILE, or $SPINE_USER and $SPINE_PASSWORD)",
            valueName: "file"))
    var credentials: String?

    /// A pipe can be read only once, and some verbs make several clients.
    private static let loaded = Mutex<SpineClient.Credentials?>(nil)

    /// Later clients of this process log in with these.
    static func use(_ credentials: SpineClient.Credentials) { loaded.withLock { $0 = credentials } }

    private func loadCredentials() throws -> SpineClient.Credentials? {
        try Self.loaded.withLock { loaded in
            loaded =
                try loaded ?? credentials.map { try SpineClient.Credentials(file: $0) }
                ?? .fromEnvironment()
            return loaded
        }
    }

    func validate() throws {
        guard cert.isEmpty == key.isEmpty else {
            throw ValidationError("--cert and --key must be given together")
        }
        guard timeout > 0, timeout <= 3600 else {
            throw ValidationError("--timeout is between 0 and 3600 seconds")
        }
    }

    /// Runs the verb with a client, and turns its failures into a line and an exit code.
    func run(keyspace: String? = nil, _ body: (SpineClient) async throws -> Void) async throws {
        do {
            var settings = SpineClient.Settings()
            settings.timeout = .milliseconds(Int64(timeout * 1000))
            settings.credentials = try loadCredentials()
            if !cacert.isEmpty || !cert.isEmpty {
                settings.security = SpineClient.Security(
                    authorities: cacert.isEmpty ? nil : cacert,
                    certificate: cert.isEmpty ? nil : cert, key: key.isEmpty ? nil : key)
            }
            let client = try SpineClient(
                endpoints: endpoints.split(separator: ",").map(String.init),
                keyspace: keyspace ?? self.keyspace,
                settings: settings)
            do {
                try await body(client)
            } catch {
                await client.close()
                throw error
            }
            await client.close()
        } catch let error as SpineError {
            complain(error.explained)
            throw ExitCode(error.code == .outcomeUnknown ? 3 : 1)
        }
    }
}

extension SpineError {
    /// With advice, where etcd's words give none.
    var explained: String {
        if message.contains("spinectl approval sign") { return message }
        if message == EtcdError.permissionDenied.message {
            return
                "\(self): the user's roles do not allow this; `spinectl user get NAME` and `role get ROLE` show them"
        }
        guard message == EtcdError.userEmpty.message else { return description }
        return
            "\(self): this cluster needs a user; give --credentials FILE, or set SPINE_USER and SPINE_PASSWORD"
    }
}

@Sendable func complain(_ line: String) {
    FileHandle.standardError.write(Data("spinectl: \(line)\n".utf8))
}
