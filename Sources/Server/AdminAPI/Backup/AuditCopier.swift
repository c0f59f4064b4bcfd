import AccessControl
import AuditTrail
import BackupRepository
import Cryptography
import ObjectStorage
import Primitives
import RecordModel
import StoreAPI
import Threading
import Transfers

/// Copies one audit chain and its index to the backup repository, and trims it. While backups are enabled, a block is
/// trimmed only once both are there.
struct AuditCopier: Sendable {
    private(set) var records: AuditRecords
    /// nil while backups are disabled.
    private let settings: BackupSettings?
    private let store: any Store

    init(_ records: AuditRecords, _ settings: BackupSettings?, _ store: any Store) {
        (self.records, self.settings, self.store) = (records, settings, store)
    }

    private var head: UInt64 { records.head?.sequence ?? 0 }
    private var copied: UInt64 { position(of: .copied) }
    var uncopied: UInt64 { head - min(copied, head) }
    var storedBytes: UInt64 {
        let end: UInt64 = records.head?.storedBytes ?? 0
        return end - min(end, records.floor?.storedBytes ?? 0)
    }

    /// Its last copy went to another repository.
    var hasMoved: Bool {
        records.marks[.copied].map { $0.repository != settings?.repository } ?? false
    }

    private func position(of mark: AuditRecords.Mark) -> UInt64 {
        AuditRetention.copied(
            to: settings?.repository, noted: records.marks[mark],
            floor: records.floor?.sequence ?? 0,
            head: head)
    }

    private func page(after sequence: UInt64, through end: UInt64, blocksMax: Int) async throws
        -> AuditRecords.Page
    {
        try await AuditRecords.page(
            of: records.chain, .serializable, after: sequence, through: end, blocksMax: blocksMax,
            bytesMax: AuditObject.bytesTarget, from: store)
    }

    private func checkpoint(_ sequence: UInt64) async throws -> AuditCheckpoint? {
        guard sequence > records.floor?.sequence ?? 0 else { return records.floor }
        return try await page(after: sequence - 1, through: sequence, blocksMax: 1).blocks.first
            .map { try AuditCheckpoint(prefixOf: $0) }
    }

    // MARK: Copying

    mutating func copy() async throws {
        guard let settings else { return }
        let end: UInt64 = head
        while copied < end {
            let page = try await page(
                after: copied, through: .max, blocksMax: AuditObject.blocksMax)
            var marks: [AuditRecords.Mark: UInt64] = [.copied: page.lastSequence]
            if let first = try page.blocks.first.map({ try AuditCheckpoint(prefixOf: $0) }) {
                try await upload(.blocks, first.sequence...page.lastSequence, like: first, settings)
                {
                    _, _ in page.blocks
                }
                if records.chain != .system,
                    records.marks[.copiedFrom]?.repository != settings.repository
                {
                    marks[.copiedFrom] = first.sequence
                }
            }
            try await note(marks, settings)
        }
        while try await isIndexDue() { try await copyIndex(settings) }
    }

    private func isIndexDue() async throws -> Bool {
        let indexed: UInt64 = position(of: .copiedIndex)
        guard indexed < copied else { return false }
        let (from, through) = (try await checkpoint(indexed), try await checkpoint(copied))
        return AuditIndexObject.isDue(
            indexed: (indexed, from?.totalBytes ?? 0), copied: (copied, through?.totalBytes ?? 0))
    }

    private mutating func copyIndex(_ settings: BackupSettings) async throws {
        var (index, position, bytes) = (AuditIndexObject(), position(of: .copiedIndex), 0)
        while position < copied, bytes < AuditIndexObject.blockBytesTarget {
            let page = try await page(
                after: position, through: copied, blocksMax: AuditObject.blocksMax)
            index = try await offload(isBackground: true) { [index] in
                var extended = index
                for block in page.blocks { try extended.add(try AuditBlock(decoding: block)) }
                return extended
            }
            (position, bytes) = (page.lastSequence, page.blocks.reduce(bytes) { $0 + $1.count })
        }
        if let sequences = index.sequences, let head = records.head {
            try await upload(.index, sequences, like: head, settings) { [index] name, key in
                [try index.encoded(as: name, signedBy: key)]
            }
        }
        try await note([.copiedIndex: position], settings)
    }

    private func upload(
        _ kind: AuditObject.Kind, _ sequences: ClosedRange<UInt64>,
        like checkpoint: AuditCheckpoint,
        _ settings: BackupSettings,
        parts: @escaping @Sendable (String, SigningKey) throws -> [Bytes]
    ) async throws {
        let policy = try settings.policy()
        // Linearizable, so that its succession includes the signers of all the blocks.
        let key = try await ClusterKey.audit.current(in: store).key()
        let name: String = AuditObject.key(
            of: kind, in: records.chain, sequences, like: checkpoint, succession: key.succession)
        let file = try await offload(isBackground: true) {
            try AuditObject.seal(
                try parts(name, key), succession: key.succession, to: policy.recipients)
        }
        // An object of that name is a previous leader's copy of the same blocks.
        _ = try await RepositoryLocation(parsing: settings.repository).openExisting().create(
            name, file,
            lock: policy.lock(keepingUntil: store.now.adding(seconds: settings.keepSeconds)))
    }

    private mutating func note(_ marks: [AuditRecords.Mark: UInt64], _ settings: BackupSettings)
        async throws
    {
        try await AuditRecords.note(marks, of: records.chain, in: settings.repository, store)
        records = try await AuditRecords.read(records.chain, .serializable, from: store)
    }

    // MARK: Anchoring and trimming

    /// Identifies the chain's copy: its first block and its repository.
    var copyIdentity: [UInt64] { [copiedFrom, UInt64(repository)] }

    private var repository: UInt32 { AuditAnchor.id(ofRepository: settings?.repository ?? "") }
    private var copiedFrom: UInt64 {
        let start = records.marks[.copiedFrom]
        return start?.repository == settings?.repository ? start?.sequence ?? 0 : 0
    }

    /// Of the newest block, if that is not copied yet, and of the newest copied block. A repository is checked only
    /// against the second.
    func anchors() async throws -> [AuditAnchor] {
        var anchors: [AuditAnchor] = []
        if uncopied > 0, let head = records.head {
            anchors.append(
                AuditAnchor(
                    records.chain, sequence: head.sequence, hash: try head.hash(),
                    floor: records.floor?.sequence ?? 0, copiedFrom: 0, repository: repository))
        }
        if let anchor = try await anchor() { anchors.append(anchor) }
        return anchors
    }

    /// With backups, it names the newest copied block, so that the repository has every block that its anchors name.
    ///
    /// - Parameter floor: of a trim that is to follow.
    func anchor(floor: UInt64 = 0) async throws -> AuditAnchor? {
        guard let block = try await checkpoint(copied) else { return nil }
        return AuditAnchor(
            records.chain, sequence: block.sequence, hash: try block.hash(),
            floor: max(floor, records.floor?.sequence ?? 0),
            copiedFrom: copiedFrom, repository: repository)
    }

    /// nil if the chain is small enough, or its oldest block is not copied yet.
    mutating func lastToTrim(keeping kept: UInt64) async throws -> AuditCheckpoint? {
        guard storedBytes > kept, let end = records.head?.storedBytes else { return nil }
        let blocks = try await page(after: 0, through: .max, blocksMax: 1_000).blocks.map {
            try AuditCheckpoint(prefixOf: $0)
        }
        guard
            let index = AuditRetention.lastToTrim(
                of: blocks.map { ($0.sequence, $0.storedBytes) }, copied: copied, end: end,
                kept: kept)
        else { return nil }
        while let settings, position(of: .copiedIndex) < blocks[index].sequence {
            try await copyIndex(settings)
        }
        return blocks[index]
    }

    mutating func trim(through block: AuditCheckpoint) async throws {
        try await records.trim(through: block, in: store)
        records = try await AuditRecords.read(records.chain, .serializable, from: store)
    }
}

extension AuditCheckpoint {
    /// Entries, and about the size of each block's header and key.
    var storedBytes: UInt64 { totalBytes + sequence * 300 }
}
