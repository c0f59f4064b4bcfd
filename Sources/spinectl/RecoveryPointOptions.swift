import ArgumentParser
import Foundation
import SnapshotArchive

/// The arguments that name an existing recovery point, for `snapshot verify` and `snapshot restore`.
struct RecoveryPointOptions: ParsableArguments {
    @Option(
        name: .customLong("manifest-sha256"),
        help: "What `create` printed. Without it only accidents are found, not forgery.")
    var manifest: String?
    @Argument(help: "The recovery point.")
    var directory: String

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
