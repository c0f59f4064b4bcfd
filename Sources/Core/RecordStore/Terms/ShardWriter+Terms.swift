import Primitives
import RecordModel

/// Maintains table `index`.
///
/// Invariant: each term of a live record has a row, unless `TermCover` says that the record's key or entry covers it, and the
/// derived index `coversTerms`. While a restore sends that index, a term that an entry can cover may have neither.
extension ShardWriter {
    /// Both lists are in order. Without a cover, only the terms that are in one of them are written or deleted.
    func index(_ key: Bytes, from old: [IndexTerm], to new: [IndexTerm]) {
        let cover: TermCover? = new.isEmpty ? nil : TermCover(key: key, in: layout.keyspace)
        // Terms are supplied only by a command that has read the index's state.
        let entry: [Bytes]? =
            cover != nil && knownIndexState?.state?.coversTerms == true
            ? suppliedTerms[key]?.terms : nil
        var (o, n) = (0, 0)
        while o < old.count || n < new.count {
            if n == new.count || (o < old.count && old[o] < new[n]) {
                #if PlantedBugs
                    if PlantedBug.active == .oldTermsStay {
                        o += 1
                        continue
                    }
                #endif
                pending.delete(layout.index(old[o], key))
                o += 1
                continue
            }
            let isNew = o == old.count || new[n] < old[o]
            if cover.map({ Self.needsRow(new[n], $0, entry, isNew: isNew) }) ?? isNew {
                pending.put(layout.index(new[n], key), StoredIndexEntry.value)
            }
            (o, n) = (isNew ? o : o + 1, n + 1)
        }
    }

    private static func needsRow(
        _ term: IndexTerm, _ cover: TermCover, _ entry: [Bytes]?, isNew: Bool
    ) -> Bool {
        if let range = cover.range(of: term) {
            // Also if it is not new, since the previous version's entry may have covered it.
            return !range.containsAny(of: entry ?? [])
        }
        return isNew && (entry == nil || cover.claim(of: term) == .row)
    }

    /// Gives a live record the rows that it needs with a new entry, and deletes the others.
    func index(_ record: Record, coveredBy entry: [Bytes]?) throws(RecordStoreError) {
        guard let cover = TermCover(key: record.key, in: layout.keyspace) else { return }
        for term in record.terms where cover.claim(of: term) != .row {
            let row = layout.index(term, record.key)
            if cover.range(of: term)?.containsAny(of: entry ?? []) == false {
                pending.put(row, StoredIndexEntry.value)
            } else if try tables.value(for: row) != nil {
                pending.delete(row)
            }
        }
    }
}
