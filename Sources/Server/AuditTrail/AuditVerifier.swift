import AccessModel
import Cryptography
import Primitives
import RecordModel

/// Checks the blocks of one chain in their order, and collects what is wrong with them.
package struct AuditVerifier {
    package struct Problem: Hashable, Sendable, CustomStringConvertible {
        package enum Kind: String, Sendable {
            case altered, removed, truncated, untrusted, unchecked
        }

        package var kind: Kind
        package var detail: String

        package var description: String { "\(kind.rawValue): \(detail)" }
    }

    package private(set) var problems: [Problem] = []
    package private(set) var first: AuditCheckpoint?
    package private(set) var last: AuditCheckpoint?
    package private(set) var entryCount = 0
    /// As in `AuditEntry.init(decoding:)`. The uses are most of the work of decoding a large entry.
    package var defersUses: Bool = false
    /// Without signers, the first block's signer is trusted.
    private var trust: SignerTrust
    /// Each is reported once.
    private var untrusted: Set<String> = []
    /// Hashes that the log must contain, by sequence number.
    private var expected: [UInt64: [Bytes]] = [:]
    /// Of the blocks so far, because a repository may hold a block twice.
    private var hashes: [UInt64: Bytes] = [:]
    /// Any block's header can pass for a floor, so a signed entry must record the trim.
    private var unexplainedFloor: UInt64?
    private let mayStartAnywhere: Bool
    /// For a member's chain: the hashes that anchors name. Trimmed ones are passed over.
    private var anchored: [UInt64: Bytes]?
    /// The block at which the newest anchor says that the repository's copy starts.
    private var copiedFrom: UInt64 = 0
    /// When the repository stored the last block; nil for the cluster's log.
    private var lastStored: UTCTime?

    /// - Parameter mayStartAnywhere: the oldest blocks may be absent, as in a repository that was enabled later.
    package init(signers: [Signer], distrusted: [Signer: UTCTime] = [:], mayStartAnywhere: Bool) {
        trust = SignerTrust(signers: signers, distrusted: distrusted)
        self.mayStartAnywhere = mayStartAnywhere
    }

    /// A verifier that trusts the same keys.
    ///
    /// - Parameter floor: the chain's last trimmed block, as it was before the anchors were read.
    func forMemberChain(_ anchors: [AuditAnchor], floor: UInt64) -> AuditVerifier {
        var chain = AuditVerifier(signers: [], mayStartAnywhere: mayStartAnywhere)
        (chain.trust, chain.defersUses) = (trust, defersUses)
        chain.anchored = Dictionary(anchors.map { ($0.sequence, $0.hash) }) { first, _ in first }
        if mayStartAnywhere { chain.copiedFrom = anchors.last?.copiedFrom ?? 0 }
        if floor > anchors.map(\.floor).max() ?? 0 { chain.unexplainedFloor = floor }
        return chain
    }

    /// - Returns: false if the text is not `SEQUENCE:HASH`.
    package mutating func expect(reference: String) -> Bool {
        let parts = reference.split(separator: ":")
        guard parts.count == 2, let sequence = UInt64(parts[0]),
            let hash = Hex.decode(parts[1].lowercased()), hash.count == 32
        else { return false }
        expected[sequence, default: []].append(hash)
        return true
    }

    package mutating func report(_ kind: Problem.Kind, _ detail: String) {
        problems.append(Problem(kind: kind, detail: detail))
    }

    /// - Parameter stored: by the repository's clock; nil for the cluster's log.
    package mutating func learn(succession bytes: Bytes, stored: UTCTime? = nil) {
        if let succession = try? KeySuccession(decoding: bytes),
            trust.learn(succession, stored: stored)
        {
            return
        }
        if untrusted.insert("succession").inserted {
            report(.altered, "the succession of the signing key is invalid")
        }
    }

    /// The log continues after this block, which the cluster has trimmed.
    package mutating func skip(through floor: AuditCheckpoint) throws(CryptoError) {
        guard isTrusted(floor) else { return }
        check(try floor.hash(), of: floor.sequence)
        for sequence in expected.keys.sorted() where sequence < floor.sequence {
            expected[sequence] = nil
            report(
                .unchecked,
                "block \(sequence), which a checkpoint names, has been trimmed; check it with --repository"
            )
        }
        if last == nil, anchored == nil { unexplainedFloor = floor.sequence }
        last = floor
    }

    /// - Parameter stored: by the repository's clock; nil for the cluster's log.
    /// - Returns: the block's entries, if they are authentic and new.
    package mutating func add(_ bytes: Bytes, stored: UTCTime? = nil) throws(CryptoError) -> (
        AuditCheckpoint, [AuditEntry]
    )? {
        guard let (block, isIntact) = try authenticate(bytes) else { return nil }
        let checkpoint = block.checkpoint
        let hash = try checkpoint.hash()
        if let last, checkpoint.sequence <= last.sequence {
            if hashes[checkpoint.sequence] != hash {
                report(
                    .altered, "block \(checkpoint.sequence) is out of order, or exists in two forms"
                )
            }
            return nil
        }
        try checkLink(of: checkpoint)
        check(hash, of: checkpoint.sequence)
        hashes[checkpoint.sequence] = hash
        hashes[checkpoint.sequence &- Self.repeatWindow] = nil
        (first, last, lastStored) = (first ?? checkpoint, checkpoint, stored)
        return isIntact ? entries(of: block, stored: stored) : nil
    }

    /// As `add`, for a block of any chain and in any order. Its links are not checked.
    mutating func addAlone(_ bytes: Bytes, stored: UTCTime?) throws(CryptoError) -> (
        AuditCheckpoint, [AuditEntry]
    )? {
        guard let (block, isIntact) = try authenticate(bytes), isIntact else { return nil }
        return entries(of: block, stored: stored)
    }

    /// For an index, which could hide blocks. Without signers, the first one is trusted.
    mutating func trusts(_ signer: Signer, at time: UTCTime) -> Bool {
        if trust.signers.isEmpty { trust.signers = [signer] }
        return (trust.current.contains(signer) || trust.former.contains(signer))
            && !trust.isDistrusted(signer, at: time)
            && !isReplaced(signer, at: time)
    }

    func isReplaced(_ signer: Signer, at time: UTCTime) -> Bool {
        trust.current.contains { trust.end(of: signer, before: $0) ?? time < time }
    }

    /// - Parameter stored: by the repository's clock.
    func isKeyReplaced(of checkpoint: AuditCheckpoint, at stored: UTCTime) -> Bool {
        Signer(parsing: checkpoint.signer).map { isReplaced($0, at: stored) } ?? false
    }

    /// - Returns: nil unless a trusted key has signed the block's header.
    private mutating func authenticate(_ bytes: Bytes) throws(CryptoError) -> (
        block: AuditBlock, isIntact: Bool
    )? {
        guard let block = try? AuditBlock(decoding: bytes) else {
            report(.altered, "the block after block \(last?.sequence ?? 0) cannot be decoded")
            return nil
        }
        let checkpoint = block.checkpoint
        guard isTrusted(checkpoint) else { return nil }
        let isIntact = try Crypto.sha256(block.encodedEntries) == checkpoint.entriesHash
        if !isIntact {
            report(
                .altered,
                "an entry of block \(checkpoint.sequence), which ends with entry \(checkpoint.lastEntry), was changed or removed"
            )
        }
        return (block, isIntact)
    }

    private mutating func entries(of block: AuditBlock, stored: UTCTime?) -> (
        AuditCheckpoint, [AuditEntry]
    )? {
        let checkpoint = block.checkpoint
        guard let entries = try? block.entries(defersUses: defersUses) else {
            report(.altered, "the entries of block \(checkpoint.sequence) cannot be decoded")
            return nil
        }
        if let floor = unexplainedFloor,
            entries.contains(where: { $0.trimmedThrough ?? 0 >= floor })
        {
            unexplainedFloor = nil
        }
        if !trust.distrusted.isEmpty, let signer = Signer(parsing: checkpoint.signer),
            let time = stored ?? entries.map(\.time).max(), trust.isDistrusted(signer, at: time)
        {
            distrust(checkpoint, "\(signer) after the time of its --distrust")
            return nil
        }
        entryCount += entries.count
        return (checkpoint, entries)
    }

    package var warnings: [String] {
        trust.unknownDistrusted(
            besides: [first, last].compactMap { Signer(parsing: $0?.signer ?? "") })
    }

    var endsWithReplacedKey: Bool {
        let now = UTCTime(microseconds: UTCTime.microsecondsMax)
        return last.map { isKeyReplaced(of: $0, at: now) } ?? false
    }

    /// Of the last block.
    var wasStoredAfterItsKeyEnded: Bool {
        guard let last, let lastStored else { return false }
        return isKeyReplaced(of: last, at: lastStored)
    }

    /// Call it after the last block.
    package mutating func finish() {
        if let end = anchored?.keys.max(), end > last?.sequence ?? 0, expected[end] == nil {
            expected[end] = []
        }
        if let first, copiedFrom > 0, copiedFrom < first.sequence {
            report(.removed, "blocks \(copiedFrom) to \(first.sequence - 1) are missing")
        }
        if anchored == nil, let last,
            Signer(parsing: last.signer).map(trust.former.contains) == true
        {
            distrust(last, "\(last.signer), and no block of the --signer that replaced it follows")
        }
        for signer in trust.forked.map(\.description).sorted() {
            report(.untrusted, "\(signer) has signed several successors")
        }
        if let floor = unexplainedFloor.take() {
            report(
                .removed,
                "blocks 1 to \(floor) are missing, and the log does not record that they were trimmed"
            )
        }
        // With the wrong signer, nothing is known about the end.
        for sequence in expected.keys.sorted() where last != nil || untrusted.isEmpty {
            let end = last?.sequence ?? 0
            if last == nil, anchored != nil {
                report(
                    .removed, "all its blocks are missing, and an anchor names block \(sequence)")
            } else if sequence > end {
                report(
                    .truncated,
                    "the log ends with block \(end), but a checkpoint names block \(sequence)")
            } else {
                report(.removed, "block \(sequence), which a checkpoint names, is missing")
            }
        }
        expected = [:]
    }

    private static let repeatWindow = UInt64(2 * AuditObject.blocksMax)

    private mutating func check(_ hash: Bytes, of sequence: UInt64) {
        let named: [Bytes] = expected.removeValue(forKey: sequence) ?? []
        if named.contains(where: { $0 != hash }) || anchored?[sequence] ?? hash != hash {
            report(
                .altered,
                "block \(sequence) is not the block that a checkpoint names: the log was rewritten")
        }
    }

    private mutating func checkLink(of checkpoint: AuditCheckpoint) throws(CryptoError) {
        if last == nil, mayStartAnywhere { return }
        let next = (last?.sequence ?? 0) + 1
        if checkpoint.sequence > next {
            report(
                .removed,
                "blocks \(next) to \(checkpoint.sequence - 1) are missing, after entry \(last?.lastEntry ?? 0)"
            )
        } else if let last, try last.hash() != checkpoint.previousHash {
            report(
                .altered, "block \(checkpoint.sequence) does not continue block \(last.sequence)")
        }
    }

    private mutating func isTrusted(_ checkpoint: AuditCheckpoint) -> Bool {
        guard checkpoint.hasValidSignature, let signer = Signer(parsing: checkpoint.signer) else {
            report(
                .altered, "the block after block \(last?.sequence ?? 0) has an invalid signature")
            return false
        }
        if trust.signers.isEmpty { trust.signers = [signer] }
        guard trust.current.contains(signer) || trust.former.contains(signer) else {
            distrust(checkpoint, "another key, \(signer)")
            return false
        }
        guard let last, last.sequence < checkpoint.sequence, last.signer != checkpoint.signer,
            Signer(parsing: last.signer).map(trust.replaced)?.contains(signer) == true
        else { return true }
        distrust(checkpoint, "\(signer), which had been replaced")
        return false
    }

    private mutating func distrust(_ checkpoint: AuditCheckpoint, _ signer: String) {
        if untrusted.insert(signer).inserted {
            report(.untrusted, "block \(checkpoint.sequence) is signed by \(signer)")
        }
    }
}

extension AuditEntry {
    private static let trim = (operation: "Audit/Trim", prefix: "through block ")

    package init(trimmingThrough sequence: UInt64) {
        self.init(.request, actor: "", operation: Self.trim.operation, keyspace: .system)
        detail = "\(Self.trim.prefix)\(sequence)"
    }

    fileprivate var trimmedThrough: UInt64? {
        operation == Self.trim.operation ? UInt64(detail.dropFirst(Self.trim.prefix.count)) : nil
    }
}
