import AccessModel
import Cryptography
import Primitives
import RecordModel

/// One pass over the audit log, in the cluster or in a repository. It checks blocks, and passes on the authentic ones.
///
/// The chain of `system` comes first: it establishes the signers, and anchors the members' chains.
package struct AuditReading {
    /// Returns false to end a search.
    package typealias Visitor = (AuditCheckpoint, [AuditEntry]) throws -> Bool

    /// nil reads and verifies the whole log.
    package let selection: AuditSelection?
    package var system: AuditVerifier
    /// Whether the oldest entries of some chain are not in this copy of the log.
    package internal(set) var isTrimmed = false
    /// When the cluster was restored, and so began a new log.
    package internal(set) var restored: UTCTime?
    /// The members' chains that were verified.
    package private(set) var chainCount = 0
    private(set) var isStopped = false
    private(set) var anchors: [AuditChain: [AuditAnchor]] = [:]
    private(set) var deletedGroups: Set<AuditChain> = []
    /// The last one to which the log says that it was copied.
    private(set) var repository: UInt32?
    private var ownWarnings: [String] = []
    private var memberEntryCount = 0
    private let visit: Visitor

    package init(_ verifier: AuditVerifier, selecting: AuditSelection?, visit: @escaping Visitor) {
        (system, selection, self.visit) = (verifier, selecting, visit)
    }

    package var problems: [AuditVerifier.Problem] { system.problems }
    package var warnings: [String] { ownWarnings + system.warnings }
    package var entryCount: Int { system.entryCount + memberEntryCount }

    mutating func warn(_ text: String) { ownWarnings.append(text) }

    /// The next block of `system`'s chain.
    mutating func add(_ block: Bytes, stored: UTCTime? = nil) throws {
        guard let (checkpoint, entries) = try system.add(block, stored: stored) else { return }
        for entry in entries where entry.actor.isEmpty {
            do { try learn(from: entry) } catch {
                system.report(
                    .altered,
                    "block \(checkpoint.sequence) has a malformed entry \(entry.operation)")
            }
        }
        _ = try visit(checkpoint, entries)
    }

    private mutating func learn(from entry: AuditEntry) throws(DecodingFailure) {
        for anchor in try AuditAnchor.all(in: entry) {
            anchors[anchor.chain, default: []].append(anchor)
            if anchor.copiedFrom > 0 { repository = anchor.repository }
        }
        repository = try AuditAnchor.newRepository(in: entry) ?? repository
        if let group = try AuditAnchor.deletedGroup(in: entry) { deletedGroups.insert(group) }
    }

    /// The next block of a member's chain.
    func add(_ block: Bytes, to chain: inout AuditVerifier, stored: UTCTime? = nil) throws {
        guard let (checkpoint, entries) = try chain.add(block, stored: stored) else { return }
        _ = try visit(checkpoint, entries)
    }

    /// A block of any chain that the index has named.
    mutating func add(selected block: Bytes, stored: UTCTime? = nil) throws {
        guard !isStopped, let (checkpoint, entries) = try system.addAlone(block, stored: stored)
        else { return }
        isStopped = try !visit(checkpoint, entries)
    }

    mutating func finish(_ chain: AuditChain, _ verifier: consuming AuditVerifier) throws {
        verifier.finish()
        for problem in verifier.problems {
            system.report(problem.kind, "\(chain): \(problem.detail)")
        }
        if let last = verifier.last, verifier.endsWithReplacedKey,
            try anchors[chain, default: []].allSatisfy({ try $0.hash != last.hash() })
        {
            let text: String =
                "\(chain) ends with block \(last.sequence), which a replaced key has signed and no anchor names"
            if verifier.wasStoredAfterItsKeyEnded {
                system.report(.untrusted, "\(text), and which was stored after the rotation")
            } else {
                warn("\(text) yet")
            }
        }
        memberEntryCount += verifier.entryCount
        chainCount += 1
        isTrimmed = isTrimmed || verifier.first?.sequence ?? 0 > 1
    }
}
