import Primitives
import RecordModel

/// Maintains table `index`.
///
/// Invariant: each term of a live record has a row, unless its `TermCover.Claim` is another. Only apply looks those up.
extension ShardWriter {
    /// Both lists are in order. Without a cover, only the terms that are in one of them are written or deleted.
    func index(_ key: Bytes, from old: [IndexTerm], to new: [IndexTerm]) {
        let cover: TermCover? = new.isEmpty ? nil : TermCover(key: key, in: layout)
        // Terms are supplied only by a command that has read the index's state.
        let entry: [Bytes]? =
            cover != nil && knownIndexState??.coversTerms == true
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
            if cover?.needsRow(new[n], entry, isNew: isNew) ?? isNew {
                pending.put(layout.index(new[n], key), StoredIndexEntry.value)
            }
            (o, n) = (isNew ? o : o + 1, n + 1)
        }
    }
}
