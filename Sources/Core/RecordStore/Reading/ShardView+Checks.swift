import Primitives
import RecordModel

extension ShardView {
    /// A record that the check does not expect as it is, or expects in vain. It reads at most one record more than the
    /// check lists.
    func mismatch(of check: RecordCheck, within budget: LookupBudget?) throws(RecordStoreError)
        -> RecordCheck.Version?
    {
        let expected = Dictionary(check.expected.map { ($0.key, $0.modRevision) }) { $1 }
        var (seen, wrong): (Set<Bytes>, RecordCheck.Version?) = ([], nil)
        func accepts(_ key: Bytes, _ revision: Revision) -> Bool {
            seen.insert(key)
            if expected[key] != revision {
                wrong = RecordCheck.Version(key: key, modRevision: revision)
            }
            return wrong == nil
        }
        switch check.scope {
        case .keys(let range): try forEachNewest(in: range) { accepts($0.key, $0.modRevision) }
        case .term(let match):
            try forEachHolder(of: match, within: budget) { key throws(RecordStoreError) in
                if seen.contains(key) { return true }
                return accepts(key, try newest(key)?.record.modRevision ?? .none)
            }
        }
        guard wrong == nil, let missing = check.expected.first(where: { !seen.contains($0.key) })
        else { return wrong }
        return RecordCheck.Version(
            key: missing.key, modRevision: try newest(missing.key)?.record.modRevision ?? .none)
    }
}
