import EarlierTerms
import FHIRSearch
import AccessModel
import AuditTrail
import BackupRepository
import BoltFile
import Cryptography
import Foundation
import ObjectStorage
import Primitives
import RecordModel
import RecordStore
import SnapshotArchive
import StorageEngine

import RecoveryAnalysis
import RecoveryRepository
import RecoveryUndo
import StoreAPI

/// Gives the bytes after the first to the parser that the first selects.
///
/// - Returns: false if a value that was accepted does not survive a round trip.
func fuzzRecovery(_ input: [UInt8]) -> Bool {
    let bytes = Array(input.dropFirst())
    let text = String(decoding: bytes, as: UTF8.self)
    switch (input.first ?? 0) % 11 {
    case 0:
        try? stageRows(bytes)
        guard postingsRoundTrip(bytes) else { return false }
        guard let identity = try? AgeIdentity(secret: Bytes(repeating: 1, count: 32)) else {
            return false
        }
        _ = try? Age.decrypt(bytes, with: [identity])
    case 1:
        _ = (
            try? AgeIdentity.parse(file: bytes), try? Signer.parse(file: bytes),
            try? SigningKey.parse(file: bytes)
        )
        if let succession = try? KeySuccession(decoding: KeySuccession.label + bytes) {
            return succession.encoded == KeySuccession.label + bytes
        }
        if let recipient = try? AgeRecipient(parsing: text) {
            return (try? AgeRecipient(parsing: "\(recipient)")) == recipient
        }
    case 2:
        _ = (
            try? RecoveryPlan(parsing: bytes, named: "").facts,
            Pin(named: "a", file: bytes).description
        )
        _ = (
            try? SignedDocument(verifying: bytes, named: ""),
            try? ChainManifest(decoding: bytes, named: ""),
            try? AuditEndorsement.signers(in: bytes, named: ""),
            try? ChainManifest(decoding: segmentContent(columns: bytes), named: "")
        )
    case 3:
        if let rule = try? Exclusions.Rule(parsing: text) {
            return (rule.from ?? rule.to).map {
                Exclusions([rule.widened]).excludes(actor: rule.actor, at: $0)
            } == true
        }
        let parts = bytes.split(separator: 0, maxSplits: 1, omittingEmptySubsequences: false)
        for key in [RecoveryHold.prefix + parts[0], Bytes("$hold/Task/a/2".utf8)] {
            guard let hold = RecoveryHold(key: key, value: Bytes(parts[parts.count - 1])) else {
                continue
            }
            if RecoveryHold(key: hold.key, value: hold.value) != hold { return false }
        }
        if let time = try? UTCTime(parsing: text) {
            return (try? UTCTime(parsing: "\(time)")) == time
        }
    case 4:
        if let settings = ClusterSettings(parsing: text),
            ClusterSettings(parsing: settings.text) != settings
        {
            return false
        }
        if let map = try? ShardMap(decoding: bytes), (try? ShardMap(decoding: map.encoded)) != map {
            return false
        }
        if let request = try? TransferRequest(decoding: bytes),
            (try? TransferRequest(decoding: request.encoded)) != request
        {
            return false
        }
        if let request = try? TransactionRequest(decoding: bytes),
            (try? TransactionRequest(decoding: request.encoded)) != request
        {
            return false
        }
        var reader = ByteReader(bytes)
        _ = (
            try? TransactionResponse(decoding: bytes).encoded, try? PreparedPart(decoding: &reader),
            try? TransferPage(decoding: bytes),
            ShardCursor(token: ContinuationToken.seal(bytes, for: []), scope: []),
            HeldSnapshot(token: bytes)
        )
        if let metadata = try? KeyspaceMetadata(decoding: bytes[...]) {
            return (try? KeyspaceMetadata(decoding: metadata.encoded[...])) == metadata
        }
    case 5:
        try? restoreIndexPack(bytes)
        _ = (try? DocumentUse.all(inRows: bytes[...]), try? ArchivedDocuments.entries(in: bytes))
        _ = try? ArchivedDocuments.objects(in: bytes)
        if let page = try? DocumentPage(decoding: bytes),
            (try? DocumentPage(decoding: page.encoded)) != page
        {
            return false
        }
        var rest = bytes[...]
        while let row = try? RowView(taking: &rest) {
            if let authorship = try? row.decoded().authorship {
                precondition(Authorship(stored: authorship.stored).kind == authorship.kind)
            }
            if let version = try? row.decoded(), version.modRevision != row.modRevision {
                return false
            }
        }
    case 6:
        _ = try? RepositoryLocation(parsing: text)
    case 8:
        var reader = ByteReader(bytes)
        _ = (
            try? AuditEntry(decoding: &reader), try? Approval(decoding: bytes),
            try? ApprovalRequest(decoding: bytes), Base64.url.decode(leniently: text)
        )
        if let policy = try? Policy(decoding: bytes) {
            _ = Privileges(roles: Set(policy.roles.keys), in: policy)
            return (try? Policy(decoding: policy.encoded)) == policy
        }
    case 9: return fuzzAuditIndex(bytes)
    case 10:
        var entry = AuditAnchor.entry(of: [])
        entry.keys = [.key(bytes)]
        if let anchors = try? AuditAnchor.all(in: entry) {
            return anchors.count == 1
                && (try? AuditAnchor.all(in: AuditAnchor.entry(of: anchors))) == anchors
        }
    default:
        let file = try? BoltReader(fileBytes: bytes.count) { Array(bytes[$0..<$0 + $1]) }
        try? file?.forEach(in: "key") { _, _ in }
    }
    return true
}

/// A segment of version 4 that has only the unchanged groups in `columns`.
func segmentContent(columns: Bytes) throws -> Bytes {
    let (time, frame) = (UTCTime(microseconds: 0), Data(try Zstandard.compress(columns)))
    return Bytes(
        """
        {"format":"spine-recovery-point","formatVersion":4,"kind":"segment","origin":"scheduled","sequence":1,
        "clusterId":"1","created":"\(time)","covered":"\(time)","keepUntil":"\(time)","recipients":[],"sealed":"",
        "keyspaces":[],"unchanged":{"uncompressedBytes":\(columns.count),"zstd":"\(frame.base64EncodedString())"}}
        """.utf8)
}

/// The parser checks the signature first, so this signs the input, as the list of an index's blocks.
private func fuzzAuditIndex(_ blocks: Bytes) -> Bool {
    _ = try? AuditIndexObject.decode(blocks, named: "")
    guard let key = try? SigningKey(seed: Bytes(repeating: 1, count: 32)),
        let empty = try? AuditIndexObject().encoded(as: "", signedBy: key)
    else { return false }
    // The empty index ends with its count and its signature.
    let signed = Bytes(empty.dropLast(1 + 64)) + blocks
    guard let signature = try? key.signature(of: signed) else { return false }
    guard let index = try? AuditIndexObject.decode(signed + signature, named: "").index else {
        return true
    }
    let selection = AuditSelection(tokens: [Bytes(blocks.suffix(4))], minutes: 0...UInt32.max)
    _ = (index.sequences, index.verdicts(for: selection))
    guard let encoded = try? index.encoded(as: "", signedBy: key) else { return false }
    return (try? AuditIndexObject.decode(encoded, named: "").index.encoded(as: "", signedBy: key))
        == encoded
}

/// A pack that passes its audit must not trap in the later steps.
private func restoreIndexPack(_ bytes: Bytes) throws {
    var count = 0
    try PackedRows(bytes).forEach { _, _ in count += 1 }
    let (pack, hash) = (try IndexPack(bytes, rowCount: count, isFirst: false), KeyedHash(1, 2))
    _ = try pack.audit(hash)
    let loader = try ShardLoader(
        keyspace: .fhir, point: .init(revision: Revision(9), compactRevision: .none),
        metadata: KeyspaceMetadata())
    let slice = IndexSlice(pack, rows: PackedRows())
    _ = try loader.join(slice)
    var run = try loader.entryRows(
        slice, dropping: PositionSet(), invertsArchived: true, pieceBytes: 64, hash: hash.of,
        seed: 1
    ).run[...]
    let merge = PostingMerge(loader, dropping: PositionSet()) { run.popFirst() }
    for next in [pack, nil] {
        merge.take(next)
        while try merge.next(bytesTarget: 64) != nil {}
    }
}

/// As a part of a restore by ingestion.
private func stageRows(_ bytes: Bytes) throws {
    let store = try RecordStore(
        engine: MemoryEngine(), group: KeyspaceID.fhir.group, keyspace: .fhir, startsClosed: true,
        retiredTerms: .fhir)
    let stage = Command(
        id: ProposalID(node: NodeID(1), incarnation: 1, sequence: 1),
        body: .restore(.stage(restoreID: RestoreProgress.awaitedID)))
    let entry = LogEntry(
        term: Term(1), index: LogIndex(1), timestamp: .zero,
        semantics: ClusterLevel.latest.semantics, payload: .command(stage.encode()))
    _ = try store.apply([entry])
    try StagedRestore(into: store, attempt: entry.index)?.check(PackedRows(bytes)).write()
}

/// A block that is accepted gives the same postings after it has been written again.
private func postingsRoundTrip(_ body: Bytes) -> Bool {
    func postings(in body: Bytes) -> [Bytes]? {
        var all: [Bytes] = []
        let outcome: Void? = try? body.withUnsafeBytes {
            try PostingBlock.forEach(in: $0) { posting, _, _ in all.append(Bytes(posting)) }
        }
        return outcome.map { all }
    }
    guard let accepted = postings(in: body) else { return true }
    var writer = PostingBlock.Writer(bytesTarget: 2 * body.count + 16)
    for posting in accepted { _ = writer.add(posting) }
    return writer.finish().flatMap { postings(in: $0.body) } == accepted
}
