import FHIRCore
import JSON
import Primitives
import RecordModel
import RecordStore

/// The stored resources that a replica's index does not describe fully (docs/formats/derived-index.md, "Flawed resources").
/// Each member's indexer keeps this in memory, so that they cost only the searches that they may match.
package final class IndexFlaws: Sendable {
    package struct Flaw: Hashable, Sendable {
        package var key: Bytes
        package var revision: Revision
        /// Otherwise it has too many terms for an entry.
        package var isDamaged: Bool
    }

    /// Of each kind. Searches read further large resources, and take every type for damaged.
    private static let countMax: Int = 100
    /// Beyond it, every lookup that cannot warn fails.
    private static let salvagedMax: Int = 1_000

    package let all: [Flaw]
    /// A step for a failed record that an entry can hold, such as one that an earlier release has left out.
    package let repair: DerivedCommand?
    private let outlines: [Bytes: (revision: Revision, terms: TermOutline)]
    private let revision: Revision
    private let generations: (index: UInt64, replica: UInt64)
    fileprivate let salvaged: [SalvagedEntry]
    /// There are more than `salvagedMax`, so any lookup may miss one.
    fileprivate let lacksSalvaged: Bool

    /// nil if there are none. It may take seconds for a large resource that `earlier` does not know.
    package init?(_ view: SearchView, earlier: IndexFlaws?) throws {
        guard let state = view.indexState, let definition = view.definition else { return nil }
        let reader: RecordReader = try view.reader
        var (all, repair): ([Flaw], DerivedCommand?) = ([], nil)
        var outlines: [Bytes: (revision: Revision, terms: TermOutline)] = [:]
        let failed: [Bytes] = try reader.unindexedKeys(
            pending: false, failed: true, limit: view.limits.unindexedMax)
        for key in failed {
            if try earlier?.outline(of: key, in: view) != nil {
                outlines[key] = earlier?.outlines[key]
            } else if repair == nil, outlines.count < Self.countMax,
                let record = try reader.record(key)
            {
                let terms: DerivedTerms = definition.terms(of: record)
                if terms.terms == nil {
                    outlines[key] = (record.modRevision, definition.outline(of: record))
                } else {
                    let entry = DerivedCommand.Entry(revision: record.modRevision, terms: terms)
                    repair = .step(pass: state.pass, entries: [entry], advance: nil)
                }
            }
        }
        let damaged: PostingCursor = try reader.postings(in: .exact(Term.damaged))
        while all.count < Self.countMax, let position = try damaged.next()?.position {
            let key: Bytes = try reader.derivedEntry(at: position).key
            all.append(Flaw(key: key, revision: position.revision, isDamaged: true))
        }
        all += outlines.map { Flaw(key: $0, revision: $1.revision, isDamaged: false) }
        guard !all.isEmpty || repair != nil else { return nil }
        (self.all, self.repair, self.outlines) = (all, repair, outlines)
        let isCurrent: Bool =
            earlier.map { $0.generations == (definition.generation, reader.generation) } ?? false
        (salvaged, lacksSalvaged) = try Self.salvaged(
            in: reader, known: isCurrent ? earlier?.salvaged ?? [] : [])
        (revision, generations) = (reader.revision, (definition.generation, reader.generation))
    }

    private static func salvaged(in reader: RecordReader, known: [SalvagedEntry]) throws -> (
        [SalvagedEntry], hasMore: Bool
    ) {
        var found: [SalvagedEntry] = []
        let postings: PostingCursor = try reader.postings(in: .exact(Term.salvaged))
        let byKey: [Bytes: SalvagedEntry] = Dictionary(known.map { ($0.key, $0) }) { $1 }
        for _ in 0..<salvagedMax {
            guard let position = try postings.next()?.position else { return (found, false) }
            let entry: DerivedEntry = try reader.derivedEntry(at: position)
            if let same = byKey[entry.key], same.revision == position.revision {
                found.append(same)
            } else if let record = try reader.record(entry.key),
                let one = SalvagedEntry(record, terms: entry.terms)
            {
                found.append(one)
            }
        }
        return (found, try postings.next() != nil)
    }

    /// nil unless it describes the newest version that the view's reader has.
    func outline(of key: Bytes, in view: SearchView) throws -> TermOutline? {
        guard let known = outlines[key], let reader = view.ownReader?.latest,
            let generation = view.definition?.generation,
            generations == (generation, reader.generation), known.revision <= reader.revision
        else { return nil }
        let isSame: Bool =
            try reader.revision <= revision
            || reader.isUnchanged([key], after: revision, through: reader.revision)
            || reader.record(key)?.modRevision == known.revision
        return isSame ? known.terms : nil
    }

    func hasDamage(under prefix: Bytes) -> Bool {
        all.count(where: \.isDamaged) == Self.countMax
            || all.contains { $0.isDamaged && $0.key.starts(with: prefix) }
    }
}

/// One request's use of a replica's `IndexFlaws`, which all its views share.
package final class FlawReads {
    package static let notice: String =
        "This result may lack a stored resource that is damaged. An operator should run spinectl doctor"

    let known: IndexFlaws
    /// It has searched a type that has a damaged resource.
    package internal(set) var hasPassedDamage: Bool = false

    private var warns: Bool = false

    package init(_ known: IndexFlaws) { self.known = known }

    /// The caller will put `notice` in its response. Otherwise a lookup that may miss a damaged resource fails.
    package func warnInsteadOfFailing() { warns = true }

    /// Fails if the resources under a prefix that have a term in each clause may lack a damaged one.
    ///
    /// - Parameter isRuledOut: a further test of the resource's readable members.
    func requireNoMiss(
        under prefix: Bytes, having clauses: [[TermRange]], in reader: RecordReader?,
        unless isRuledOut: (JSONObject) -> Bool
    ) throws {
        guard !warns, !clauses.isEmpty else { return }
        for entry in known.salvaged
        where entry.key.starts(with: prefix) && entry.mayBeMissed(by: clauses) {
            // It may have been rewritten since the indexer's last step.
            guard let record = try reader?.latest.record(entry.key),
                record.modRevision == entry.revision,
                record.readableResource.map(isRuledOut) != true
            else { continue }
            throw entry.failure
        }
        if known.lacksSalvaged,
            prefix.isEmpty
                || SalvagedEntry.isKept(for: String(decoding: prefix.dropLast(), as: UTF8.self))
        {
            throw SearchError(
                .damaged,
                "Too many stored resources are damaged to tell whether this request needs one. An operator should run spinectl doctor"
            )
        }
    }
}
