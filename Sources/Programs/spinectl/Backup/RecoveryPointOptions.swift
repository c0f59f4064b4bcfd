import ArgumentParser
import BackupRepository
import Foundation
import RecordModel
import RecoveryRestore
import SnapshotArchive

/// The arguments that name an existing recovery point, for `backup verify` and `backup restore`.
struct RecoveryPointOptions: ParsableArguments {
    @Option(
        name: .customLong("manifest-sha256"),
        help:
            """
            The manifest hash that `backup create` printed. It exposes a forged clear-text \
            point, or a repository that was rolled back.
            """
    )
    var manifest: String?
    @OptionGroup var trust: TrustOptions

    @Argument(
        help: ArgumentHelp(
            "A repository, a recovery point or an etcd snapshot.", valueName: "source"))
    var directory: String

    enum Kind {
        case repository(RepositoryLocation)
        /// Format version 1.
        case clearText
        case etcdSnapshot
    }

    /// Refuses trust options for a backup that has no signature, since an attacker could have put it in a
    /// repository's place.
    func kind() throws -> Kind {
        let location = try RepositoryLocation(parsing: path)
        var isDirectory: ObjCBool = true
        let exists = FileManager.default.fileExists(atPath: path, isDirectory: &isDirectory)
        let hasChain = FileManager.default.fileExists(atPath: "\(location)/manifests")
        let isClearText = FileManager.default.fileExists(atPath: "\(path)/manifest.json")
        if !location.isDirectory || hasChain
            || trust.isGiven && !isClearText && (!exists || isDirectory.boolValue)
        {
            return .repository(location)
        }
        guard try trust.signerKeys().isEmpty, trust.trustedBefore == nil,
            trust.distrust.distrust.isEmpty
        else {
            throw BackupProblem(
                .unknownSigner,
                "\(path) is not signed, so --signer (or a context's), --distrust and --trusted-before cannot prove its origin"
            )
        }
        if !trust.identity.isEmpty {
            complain("warning: \(path) is not sealed or signed; --identity is not needed")
        }
        return exists && !isDirectory.boolValue ? .etcdSnapshot : .clearText
    }

    func etcdSource(keyspace: KeyspaceID) throws -> EtcdSource {
        guard manifest == nil else {
            throw ValidationError("\(path) is a file, which has no manifest for --manifest-sha256")
        }
        return try EtcdSource(path: path, keyspace: keyspace, workspace: trust.workspace)
    }

    func validate() throws {
        if manifest != nil, expectedDigest == nil {
            throw ValidationError("--manifest-sha256 is 64 hexadecimal digits")
        }
    }

    var expectedDigest: SHA256Digest? { manifest.flatMap { SHA256Digest(typed: $0) } }

    /// The directory, also if the argument names the manifest or its digest file inside it.
    var path: String {
        var isDirectory: ObjCBool = false
        guard FileManager.default.fileExists(atPath: directory, isDirectory: &isDirectory),
            !isDirectory.boolValue, let name = directory.split(separator: "/").last,
            name == "manifest.json" || name == "manifest.sha256"
        else { return directory }
        return name.count == directory.count ? "." : String(directory.dropLast(name.count))
    }

    /// Reads the whole recovery point, and prints a warning for everything that was tolerated.
    func verify(for purpose: ArchiveVerifier.Purpose) -> VerificationReport {
        if let expectedDigest, manifest != "\(expectedDigest)" {
            complain("warning: --manifest-sha256 was read as \(expectedDigest)")
        }
        if path != directory {
            complain("warning: \(directory) is a file; using its directory \(path)")
        }
        let report = ArchiveVerifier.verify(
            directory: path, expectedManifest: expectedDigest, for: purpose)
        for warning in report.warnings { complain("warning: \(warning)") }
        return report
    }
}
