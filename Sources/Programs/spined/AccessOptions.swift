import AccessControl
import ArgumentParser
import Cryptography
import Logging
import NHSRecords
import NodeRuntime
import Primitives
import RPC
import SpineClient
import StoreAPI

/// The flags of access control. Users, roles and limits are the cluster's, and `spinectl` sets them.
struct AccessOptions: ParsableArguments {
    @Option(help: "Seconds for which a login token stays valid without being used.")
    var authTokenTtl: UInt64 = 300
    @Option(
        name: .customLong("initial-root-password-file"),
        help: ArgumentHelp(
            "A file with the password of root on one line. A new cluster creates that user and enables authentication before it serves a client. It has no effect once users have been set, or on a member that joins.",
            valueName: "file"),
        transform: Self.password)
    var initialRootPassword: String?

    /// Reads the file as `spinectl` reads its password files.
    @Sendable private static func password(in path: String) throws -> String {
        let line: String
        do { line = try SpineClient.Credentials.secretLine(in: path) } catch {
            throw ValidationError("\(error)")
        }
        guard !line.hasPrefix("root:"), line.utf8.count <= PasswordHash.passwordBytesMax else {
            throw ValidationError(
                "\(path) must hold only the password, without \"root:\", in at most \(PasswordHash.passwordBytesMax) bytes"
            )
        }
        return line
    }

    func validate() throws {
        guard 1...43_200 ~= authTokenTtl else {
            throw ValidationError("--auth-token-ttl: \(authTokenTtl) must be from 1 to 43200")
        }
    }

    /// - Returns: nil if the member was stopped before the new cluster had its root password.
    func start(node: Node, store: any Store, verifiesClients: Bool, hasIssuer: Bool, logger: Logger)
        async throws -> AccessController?
    {
        // An issuer's applications have certificates too, with which they could go round their scopes.
        let network: OriginPolicy.Network =
            node.configuration.isInsecure
            ? .open : verifiesClients && !hasIssuer ? .certified : .closed
        let journal = AuditJournal(
            directory: node.configuration.dataDirectory, member: node.id,
            cipher: node.journalCipher,
            crashedRun: node.crashedRun, now: UTCTime(microseconds: store.clockMicroseconds))
        let access = try AccessController(
            store: store, tokenIdleSeconds: authTokenTtl, summaryPrefix: NHSService.summaryPrefix,
            network: network, hasIssuer: hasIssuer, journal: journal,
            connections: { node.forwarding.client(of: $0, isLasting: false) }, logger: logger)
        await access.start()
        node.decisions.deliver { [weak access] in access?.record(decision: $0, in: $1, $2) }
        node.addMetrics { access.metrics() }
        if let initialRootPassword, node.isFounder,
            await !access.secureNewCluster(
                rootPassword: initialRootPassword, mayWait: { node.mayWait })
        {
            await access.stop()
            return nil
        }
        return access
    }
}
