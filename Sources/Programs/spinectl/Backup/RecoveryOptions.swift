import TextFiles
import ArgumentParser
import BackupRepository
import Cryptography
import Foundation
import ObjectStorage
import OperatorTools
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository
import SpineClient
import Synchronization
import WireProtocol

extension UTCTime {
    /// For `@Option(transform:)`.
    @Sendable static func argument(_ text: String) throws -> UTCTime {
        do throws(ParseFailure) { return try UTCTime(parsing: text) } catch {
            throw ValidationError("it \(error)")
        }
    }
}

extension TimeSpan {
    var seconds: Int64 { duration.components.seconds }
}

/// Reads a small file, which may be a pipe such as `<(pass show key)`.
func readFile<Value>(
    _ path: String, for option: String, limit: Int = KeyText.fileBytesMax,
    _ parse: (Bytes) throws -> Value
) throws -> Value {
    guard !path.uppercased().contains("AGE-SECRET-KEY-") else {
        throw BackupProblem(.refused, "\(option) takes the name of a file, not the key itself")
    }
    let bytes: Bytes
    do { bytes = try TextFile.bytes(of: path, bytesMax: limit) } catch {
        throw BackupProblem(.refused, "\(option): \(error)")
    }
    do { return try parse(bytes) } catch let error as KeyError {
        throw BackupProblem(.refused, "\(option) \(path): \(error)")
    }
}

/// Turns the failures of a recovery verb into one line and an exit code.
func reportingFailures(_ body: () async throws -> Void) async throws {
    do {
        try await TaskScope.run(body)
    } catch let error where !(error is ExitCode || error is ValidationError) {
        complain(
            error is CancellationError
                ? "interrupted" : (error as? SpineError)?.explained ?? "\(error)")
        throw ExitCode((error as? SpineError)?.code == .outcomeUnknown ? 3 : 1)
    }
}

struct SignerOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "A public key that may have signed (ed25519:…), or a file of them. Repeatable.",
            valueName: "key"))
    var signer: [String] = []

    func signers() throws -> [Signer] { try Self.parse(keys: signer, of: "--signer") }

    static func parse(keys: [String], of option: String) throws -> [Signer] {
        try keys.flatMap { text in
            if let key = Signer(parsing: text) { return [key] }
            guard !text.lowercased().hasPrefix("ed25519:") else {
                throw ValidationError("\(option) is ed25519: and 64 hexadecimal digits")
            }
            return try readFile(text, for: option) { try Signer.parse(file: $0) }
        }
    }
}

struct DistrustOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "Reject what a stolen key has signed from this time on, its successor included. Repeatable.",
            valueName: "key@time"))
    var distrust: [String] = []

    func validate() throws { _ = try times() }

    func times() throws -> [Signer: UTCTime] {
        let pairs: [(Signer, UTCTime)] = try distrust.map { text in
            let parts: [String] = text.split(separator: "@").map(String.init)
            guard parts.count == 2, let key = Signer(parsing: parts[0]),
                let time = try? UTCTime(parsing: parts[1])
            else {
                throw ValidationError(
                    "--distrust is a key, @ and a time, such as ed25519:…@2026-03-01T09:30:00Z")
            }
            return (key, time)
        }
        return Dictionary(pairs, uniquingKeysWith: min)
    }
}

/// What a reader of a repository brings from outside it.
struct TrustOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "A file of age identities, from age-keygen. Repeatable. (default: the context's)",
            valueName: "file"))
    var identity: [String] = []

    @OptionGroup var signer: SignerOptions
    @OptionGroup var distrust: DistrustOptions

    @Option(
        help: ArgumentHelp(
            "Ignore manifests that the repository stored at this time or later.", valueName: "time"),
        transform: UTCTime.argument)
    var trustedBefore: UTCTime?

    @Option(
        help: ArgumentHelp("Where temporary files go. (default: $TMPDIR or /tmp)", valueName: "dir")
    )
    var scratchDir: String?

    var workspace: Workspace { Workspace(scratch: scratchDir, say: complain) }
    var isGiven: Bool {
        !identity.isEmpty || !signer.signer.isEmpty || trustedBefore != nil
            || !distrust.distrust.isEmpty
    }

    /// By path. A pipe can be read only once, and `recover` runs several verbs.
    private static let loaded = Mutex<[String: [AgeIdentity]]>([:])

    func identities(required: Bool = true) throws -> [AgeIdentity] {
        try Self.identities(in: identity, required: required)
    }

    /// - Parameter files: of `--identity`. Without any, the context's applies.
    static func identities(in files: [String], required: Bool = true) throws -> [AgeIdentity] {
        let paths: [String] = try orContext(files, .identity)
        guard !paths.isEmpty || !required else {
            throw BackupProblem(
                .wrongKey,
                "the backups are sealed: give --identity FILE with the key of one of their recipients"
            )
        }
        return try paths.flatMap { path -> [AgeIdentity] in
            if let known = Self.loaded.withLock({ $0[path] }) { return known }
            let read = try readFile(path, for: "--identity") { try AgeIdentity.parse(file: $0) }
            Self.loaded.withLock { $0[path] = read }
            return read
        }
    }

    /// The values of `--signer`, or else the context's.
    func signerKeys() throws -> [String] { try Self.orContext(signer.signer, .signer) }

    private static func orContext(_ given: [String], _ field: ClusterContext.Field) throws
        -> [String]
    {
        try given.isEmpty ? ContextSelection.value(of: field).map { [$0] } ?? [] : given
    }

    func trust() throws -> Trust {
        Trust(
            signers: try SignerOptions.parse(keys: try signerKeys(), of: "--signer"),
            distrusted: try distrust.times(),
            trustedBefore: trustedBefore)
    }

    /// Reads the chain and prints its warnings.
    ///
    /// - Parameters:
    ///   - period: nil for the whole chain.
    ///   - warnsOfProblems: false for a verb that lists them itself.
    func chain(
        at location: RepositoryLocation, for period: Chain.Period? = nil,
        warnsOfProblems: Bool = true
    ) async throws -> Chain {
        try await BackupReader(location, trust: try trust(), identities: [], workspace: workspace)
            .chain(for: period, warnsOfProblems: warnsOfProblems)
    }
}

/// Which moment of a repository to restore.
struct TargetOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "Every write up to this time, such as 2026-03-01T09:30:00Z.", valueName: "time"),
        transform: UTCTime.argument)
    var toTime: UTCTime?

    @Option(
        help: ArgumentHelp(
            "Every write up to this revision; other keyspaces are cut at its timestamp.",
            valueName: "keyspace=n"))
    var toRevision: String?

    @Flag(help: "Everything that the repository holds.")
    var latest = false

    @Option(
        help: ArgumentHelp(
            "Start from this recovery point of `backup list`; alone, restore exactly it.",
            valueName: "n"))
    var point: UInt64?

    var isGiven: Bool { toTime != nil || toRevision != nil || latest || point != nil }

    func validate() throws {
        guard [toTime != nil, toRevision != nil, latest].count(where: \.self) <= 1 else {
            throw ValidationError("give only one of --to-time, --to-revision and --latest")
        }
        guard toRevision == nil || toRevision.flatMap(Self.revision) != nil else {
            throw ValidationError("--to-revision is KEYSPACE=N, with N from 1")
        }
    }

    static func revision(_ text: String) -> RestoreTarget? {
        let parts = text.split(separator: "=", omittingEmptySubsequences: false).map {
            $0.trimmingCharacters(in: .whitespaces)
        }
        guard parts.count == 2, let keyspace = KeyspaceID(name: parts[0]), keyspace != .system,
            let number = Int64(parts[1]), number > 0
        else { return nil }
        return .revision(keyspace, Revision(number))
    }

    var target: RestoreTarget {
        toTime.map(RestoreTarget.time) ?? toRevision.flatMap(Self.revision)
            ?? (latest ? .latest : .only)
    }
}

/// How new backups are sealed and protected.
struct SealingOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "An age public key that can open the backups. Repeatable.", valueName: "age1…"))
    var recipient: [String] = []

    @Option(help: "How long the backups must stay restorable. (default: 35d)")
    var keep: TimeSpan?

    @OptionGroup var locking: LockOptions

    func validate() throws {
        guard recipient.count <= Age.recipientsMax else {
            throw ValidationError("there may be \(Age.recipientsMax) recipients at most")
        }
        guard keep?.seconds ?? 0 <= 3_660 * 86_400 else {
            throw ValidationError("--keep is 3660d at most")
        }
        for (index, text) in recipient.enumerated() {
            do throws(KeyError) { _ = try AgeRecipient(parsing: text) } catch {
                throw ValidationError("--recipient number \(index + 1): \(error)")
            }
        }
    }

    func policy(for location: RepositoryLocation) throws -> SealingPolicy {
        SealingPolicy(
            recipients: try recipient.map { try AgeRecipient(parsing: $0) },
            keepSeconds: keep?.seconds ?? 35 * 86_400,
            lockMode: locking.mode(in: location))
    }
}

/// A repository, or else the one that a running cluster writes to.
struct RepositoryOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "A directory or s3://BUCKET/PREFIX. (default: the context's, or that of the cluster at --endpoints)",
            valueName: "url"))
    var repository: String?

    @OptionGroup var connection: ConnectionOptions

    func refuseKeyspace(for verb: String) throws {
        guard connection.namedKeyspace == nil else {
            throw ValidationError("`\(verb)` applies to all keyspaces; omit --keyspace")
        }
    }

    func location() async throws -> RepositoryLocation {
        if let named = try repository ?? ContextSelection.value(of: .repository) {
            return try RepositoryLocation(parsing: named)
        }
        let text: String
        do {
            text = try await connection.run {
                try await $0.backupStatus()?.settings.repository ?? ""
            }
        } catch {
            complain("without a cluster to ask, give --repository")
            throw error
        }
        guard !text.isEmpty else {
            throw BackupProblem(.refused, "the cluster has no backups enabled; give --repository")
        }
        return try RepositoryLocation(parsing: text)
    }
}

/// `--keyspace` and `--prefix` of the verbs that look at records. Without `--keyspace` they look at all keyspaces.
struct SelectionOptions: ParsableArguments {
    @Option(help: "Only keys that start with this, such as Patient/.")
    var prefix = ""

    func selection(_ connection: ConnectionOptions) throws -> RecordScope {
        RecordScope(keyspace: try connection.backedUpKeyspace(), prefix: Bytes(prefix.utf8))
    }
}

extension ConnectionOptions {
    /// For the verbs that cannot be limited to one keyspace. Scripts may give `--keyspace` to every verb.
    mutating func ignoreKeyspace(for verb: String) {
        guard namedKeyspace != nil else { return }
        complain("warning: --keyspace is ignored, because `\(verb)` applies to all keyspaces")
        namedKeyspace = nil
    }

    /// nil without `--keyspace`.
    func backedUpKeyspace() throws -> KeyspaceID? {
        try namedKeyspace.map { name in
            guard let id = KeyspaceID(name: name), id != .system else {
                throw ValidationError(
                    "--keyspace is default, fhir or the name of a created keyspace")
            }
            return id
        }
    }
}
