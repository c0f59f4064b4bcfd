import Primitives
import RecordModel

/// Writes postings, and moves them into blocks (docs/formats/derived-index.md, "Tiers").
///
/// Invariants:
/// 1. The blocks and the previous epoch have no posting of a revision above the boundary.
/// 2. Each cancelling row's term is in a retired row of its epoch and its record, so an expunge finds it.
extension ShardWriter {
    private typealias Change = (posting: Bytes, isLive: Bool)

    /// Leaves a full block room to grow before it is split.
    private static let rewrittenBlockBytes = PostingBlock.bytesTarget * 5 / 4

    func addPostings(
        _ terms: [Bytes], at position: VersionPosition, _ packing: DerivedIndexState.Packing?
    ) {
        let prefix = layout.loosePrefix(epoch: packing?.epoch ?? 0)
        let live: Bytes = LoosePosting.live
        for term in terms { pending.put(KeyLayout.posting(term, position, after: prefix), live) }
    }

    /// Reads nothing.
    func removePostings(
        _ terms: [Bytes], of key: Bytes, at position: VersionPosition,
        _ packing: DerivedIndexState.Packing?
    ) {
        let prefix = layout.loosePrefix(epoch: packing?.epoch ?? 0)
        guard let packing, position.revision <= packing.boundary, !terms.isEmpty else {
            for term in terms { pending.delete(KeyLayout.posting(term, position, after: prefix)) }
            return
        }
        var hash = EffectDigest(value: 1)
        for term in terms {
            pending.put(KeyLayout.posting(term, position, after: prefix), LoosePosting.cancelling)
            hash.add(term)
        }
        // An index pass can retire terms of one version more than once.
        let row = layout.retired(key, epoch: packing.epoch, position, hash: hash.value)
        pending.put(row, DerivedValue.encode(under: row) { $0.writeDerivedTerms(terms) })
    }

    /// Erases the postings that a key's versions have left in any tier. The key must have no entry.
    func erasePostings(of key: Bytes) throws(RecordStoreError) {
        guard layout.keyspace.isFHIR, let packing = try indexState()?.packing else { return }
        let epochs = packing.cursor == nil ? [packing.epoch] : [packing.epoch, packing.epoch - 1]
        var (rows, postings) = ([Bytes](), Set<Bytes>())
        for epoch in epochs {
            let range = layout.retired(key, epoch: epoch)
            let cursor = try tables.cursor(range)
            while let row = cursor.key {
                let position = try KeyLayout.position(ofRetired: row, from: range.lower.count)
                let terms = try DerivedValue.decode(cursor.value, under: row) {
                    reader throws(DecodingFailure) in
                    try reader.readList("terms") { reader throws(DecodingFailure) in
                        Bytes(try reader.readLengthPrefixed("term"))
                    }
                }
                postings.formUnion(terms.map { KeyLayout.posting($0, position) })
                rows.append(row)
                try cursor.advance()
            }
        }
        guard !rows.isEmpty else { return }
        let sorted = postings.sorted { $0.precedes($1) }
        try rewriteBlocks(with: sorted.map { ($0, false) })
        for row in rows { pending.delete(row) }
        for prefix in epochs.map({ layout.loosePrefix(epoch: $0) }) {
            for posting in sorted { pending.delete(prefix + posting) }
        }
        if let cursor = packing.cursor, postings.contains(cursor), var index = try indexState() {
            // The cursor is a posting too, so it moves to the next row.
            let loose = layout.looseRange(epoch: packing.epoch - 1)
            let next = try tables.cursor(RawRange(lower: loose.lower + cursor, upper: loose.upper))
                .key
            index.packing?.cursor =
                next.map { Bytes($0[loose.lower.count...]) } ?? KeyLayout.allPostings.upper
            store(index)
        }
    }

    /// Starts an epoch, or moves rows of the previous one into the blocks.
    func pack(_ index: DerivedIndexState, epoch: UInt64, rows: Int) throws(RecordStoreError) {
        var index = index
        guard var packing = index.packing, let cursor = packing.cursor else {
            guard epoch == (index.packing?.epoch ?? 0) + 1 else { return }
            index.packing = .init(
                epoch: epoch, boundary: state.revision, pass: index.pass, cursor: [])
            return store(index)
        }
        guard epoch == packing.epoch else { return }
        let loose = layout.looseRange(epoch: epoch - 1)
        let previous = try tables.cursor(RawRange(lower: loose.lower + cursor, upper: loose.upper))
        var changes: [Change] = []
        while let row = previous.key, changes.count < min(rows, DerivedCommand.packedRowsMax) {
            let value = previous.value
            guard value == LoosePosting.live || value == LoosePosting.cancelling else {
                throw PostingBlock.malformed
            }
            changes.append((Bytes(row[loose.lower.count...]), value == LoosePosting.live))
            try previous.advance()
        }
        packing.cursor = previous.key.map { Bytes($0[loose.lower.count...]) }
        try rewriteBlocks(with: changes)
        if packing.cursor == nil {
            pending.drop(loose)
            if epoch > 1 { pending.drop(layout.retiredRange(epoch: epoch - 1)) }
        }
        index.packing = packing
        store(index)
    }

    /// - Parameter changes: ascending, each posting once.
    private func rewriteBlocks(with changes: [Change]) throws(RecordStoreError) {
        guard let first = changes.first else { return }
        let all = layout.derivedRange(.block)
        let blocks = try tables.cursor(RawRange(lower: all.lower + first.posting, upper: all.upper))
        var writer = PostingBlock.Writer(bytesTarget: Self.rewrittenBlockBytes)
        var (old, new, next) = ([Bytes](), [PostingBlock](), 0)
        func takeChange() {
            if changes[next].isLive, let block = writer.add(changes[next].posting) {
                new.append(block)
            }
            next += 1
        }
        while next < changes.count {
            let target = all.lower + changes[next].posting
            if blocks.key?.precedes(target) == true {
                // A new block must not reach across one that stays.
                if let block = writer.finish() { new.append(block) }
                try blocks.seek(to: target)
            }
            guard let row = blocks.key else {
                while next < changes.count { takeChange() }
                break
            }
            var overlaps = false
            try KeyLayout.forEachPosting(inBlock: row, blocks.value) { posting, _, _ in
                guard writer.accepts(posting) else { return overlaps = true }
                while next < changes.count {
                    let order = changes[next].posting.withUnsafeBytes {
                        PackedRows.compare($0, posting)
                    }
                    if order > 0 { break }
                    takeChange()
                    if order == 0 { return }
                }
                if let block = writer.add(posting) { new.append(block) }
            }
            guard !overlaps else { throw PostingBlock.malformed }
            old.append(row)
            try blocks.advance()
        }
        if let block = writer.finish() { new.append(block) }
        for row in old { pending.delete(row) }
        for block in new {
            let row = layout.derived(block: block)
            pending.put(row.key, row.value)
        }
    }
}
