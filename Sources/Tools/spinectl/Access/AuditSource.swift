import AccessModel
import ArgumentParser
import AuditTrail
import BackupRepository
import Cryptography
import struct Foundation.Data
import ObjectStorage
import Primitives
import SpineClient
import SwiftProtobuf
import WireProtocol

/// Where `audit verify` and `audit search` read the log: the cluster, or its copy in a backup repository.
struct AuditSource: ParsableArguments {
    typealias Visitor = (AuditCheckpoint, [AuditEntry]) throws -> Void

    @OptionGroup var access: AccessOptions
    @Option(
        help: ArgumentHelp(
            "Read the copy in this backup repository instead of the cluster.", valueName: "url"))
    var repository: String?
    @Option(
        help: ArgumentHelp(
            "With --repository: a file of age identities. Repeatable.", valueName: "file"))
    var identity: [String] = []
    @Option(help: "With --repository: which cluster's log, if it holds several.")
    var log: String?
    @OptionGroup var signer: SignerOptions
    @OptionGroup var distrust: DistrustOptions
    @Option(
        help: ArgumentHelp(
            "A checkpoint that the log must contain, from `audit status` or an earlier verify. Repeatable.",
            valueName: "sequence:hash"))
    var checkpoint: [String] = []

    func validate() throws {
        guard (repository == nil) == identity.isEmpty, repository != nil || log == nil else {
            throw ValidationError(
                "--repository and --identity must be given together, and --log needs them")
        }
    }

    /// Verifies the whole log, and passes on each authentic block.
    func read(_ visit: Visitor) async throws -> AuditVerifier {
        var verifier = AuditVerifier(
            signers: try signer.signers(), distrusted: try distrust.times(),
            mayStartAnywhere: repository != nil)
        for reference in checkpoint where !verifier.expect(reference: reference) {
            throw ValidationError(
                "--checkpoint is a sequence number, a colon and 64 hexadecimal digits")
        }
        if let repository {
            try await read(
                try RepositoryLocation(parsing: repository).open(reportingTo: complain), &verifier,
                visit)
        } else {
            try await access.connection.run(keyspace: "default") {
                try await read($0, &verifier, visit)
            }
        }
        verifier.finish()
        for warning in verifier.warnings { complain("warning: \(warning)") }
        return verifier
    }

    private func read(_ client: SpineClient, _ verifier: inout AuditVerifier, _ visit: Visitor)
        async throws
    {
        var position: UInt64 = 0
        // Reading adds entries, so it ends at the head that it first saw.
        var end: UInt64?
        repeat {
            let page = try await client.readAudit(.with { $0.afterSequence = position })
            verifier.learn(succession: Bytes(page.succession))
            if let floor = try page.floor.checkpoint(), floor.sequence > position {
                try verifier.skip(through: floor)
            }
            if end == nil {
                let head = try page.head.checkpoint()
                if let head { _ = verifier.expect(reference: try head.reference()) }
                end = head?.sequence ?? 0
            }
            for block in page.blocks {
                if let (checkpoint, entries) = try verifier.add(Bytes(block)) {
                    try visit(checkpoint, entries)
                }
            }
            guard page.lastSequence > position else { break }
            position = page.lastSequence
        } while position < end ?? 0
    }

    private func read(_ store: any ObjectStore, _ verifier: inout AuditVerifier, _ visit: Visitor)
        async throws
    {
        let identities = try identity.flatMap {
            try readFile($0, for: "--identity") { try AgeIdentity.parse(file: $0) }
        }
        let logs = try await AuditObject.list(in: store)
        guard let objects = log.map({ logs[$0] }) ?? (logs.count == 1 ? logs.first?.value : nil)
        else {
            throw BackupProblem(
                .refused,
                logs.isEmpty
                    ? "\(store) holds no audit log"
                    : "choose a log with --log; \(store) holds "
                        + logs.keys.sorted().map(escaped).joined(separator: ", "))
        }
        // A --signer may be newer than the first blocks. The loop reports an object that cannot be opened.
        for object in objects.suffix(3) {
            let file = try await AuditObject.read(object, from: store) ?? []
            if let opened = try? AuditObject.open(file, with: identities) {
                verifier.learn(succession: opened.succession, stored: object.storedBy)
            }
        }
        var wrongKeys = 0
        for object in objects {
            let (blocks, succession): ([Bytes], Bytes)
            do {
                (blocks, succession) = try AuditObject.open(
                    try await AuditObject.read(object, from: store) ?? [], with: identities)
            } catch let error where !(error is ObjectStoreError || error is CancellationError) {
                if error as? AgeError == .wrongIdentity { wrongKeys += 1 }
                verifier.report(.altered, "\(escaped(object.key)) cannot be opened: \(error)")
                continue
            }
            verifier.learn(succession: succession, stored: object.storedBy)
            for block in blocks {
                if let (checkpoint, entries) = try verifier.add(block, stored: object.storedBy) {
                    try visit(checkpoint, entries)
                }
            }
        }
        if wrongKeys == objects.count {
            throw BackupProblem(
                .wrongKey, "wrong key: the audit log is not sealed to any of the identities")
        }
    }
}

extension SpineClient {
    func readAudit(_ request: Spine_V1_ReadAuditRequest) async throws(SpineError)
        -> Spine_V1_ReadAuditResponse
    {
        try await readAccess(MethodPath.Access.readAudit, request, Spine_V1_ReadAuditResponse.self)
    }
}

extension Data {
    /// nil for an empty field.
    func checkpoint() throws -> AuditCheckpoint? {
        isEmpty ? nil : try AuditCheckpoint(prefixOf: Bytes(self))
    }
}

extension ObjectVersion {
    /// S3 dates a multipart upload by its start.
    fileprivate var storedBy: UTCTime {
        isMultipart ? UTCTime(microseconds: UTCTime.microsecondsMax) : stored
    }
}
