import FHIRCore
import FHIRValidation
import JSON
import Primitives
import RecordModel

/// The index entry of a damaged resource that has only the terms of its readable members. It decides which lookups may
/// have missed the resource (docs/formats/derived-index.md, "Flawed resources").
struct SalvagedEntry: Sendable {
    /// Whom the resource is about, as far as its terms show.
    private enum Owner: Sendable {
        case unknown
        case known(numbers: [Bytes])
    }

    private static let patientLinks: [Bytes] = [
        Term.referring(to: SearchView.patientKey("")), ResourceLink.term(SearchView.patientKey("")),
    ]
    /// Identity records keep the merges and restrictions of a Patient, and nearly every request looks for those.
    private static let identityIDs: [Bytes] = ["link", "_security"].compactMap {
        Parameter.standard($0, of: "Patient")?.id
    }

    let key: Bytes
    let revision: Revision
    private let type: String
    private let terms: [Bytes]
    /// The `Term.referring` of each string in the text that ends like a key, also within broken members.
    private let links: Set<Bytes>
    /// Of the parameters that say whom it is about.
    private let ownerIDs: [Bytes]
    private let owner: Owner

    /// False for a type that no patient's record holds. A damaged definition or Subscription must not stop the others.
    static func isKept(for type: String) -> Bool {
        RecordTypes.all.contains(type) || RecordTypes.personal.contains(type)
    }

    /// nil unless one `isKept` for its type.
    init?(_ record: Record, terms: [Bytes]) {
        guard let type = ResourceKey(record.key)?.type, Self.isKept(for: type) else { return nil }
        (key, revision, self.type, self.terms) = (record.key, record.modRevision, type, terms)
        links = Set(
            record.value.split(separator: UInt8(ascii: "\"")).compactMap { text -> Bytes? in
                let path: [ArraySlice<UInt8>] = text.split(separator: UInt8(ascii: "/"))
                let end = Bytes(path.suffix(2).joined(separator: [UInt8(ascii: "/")]))
                return ResourceKey(end) == nil ? nil : Term.referring(to: end)
            })
        let subject: [Parameter] = Parameter.standard("subject", of: type).map { [$0] } ?? []
        let ids: [Bytes] = (RecordTypes.subjects(of: type) + subject).map(\.id)
        ownerIDs = ids
        let values: [Bytes] = terms.filter { ids.contains(Bytes($0.prefix(2))) }
        // A Binary or Provenance can be filed through any resource that it links to.
        let needsNoSubject: Bool =
            type == "Patient" || !RecordTypes.filed.contains(type)
            || ["Binary", "Provenance"].contains(type)
                && terms.contains { $0.first == Term.anyReference }
        owner = values.isEmpty && !needsNoSubject ? .unknown : Self.owner(among: values)
    }

    /// Damage can leave a reference readable, so each must be well-formed, and an NHS number must have its check digit.
    private static func owner(among values: [Bytes]) -> Owner {
        var numbers: [Bytes] = []
        for term in values {
            let parts: [String] = term.dropFirst(3).split(separator: 0).map {
                String(decoding: $0, as: UTF8.self)
            }
            let name: String = parts.first?.split(separator: "/").last.map(String.init) ?? ""
            let isNumber: Bool = NHSNumber.isValid(name)
            let isSound: Bool =
                switch tag(of: term) {
                case .reference?: isNumber || name.count != 10 || name.count(where: \.isNumber) < 9
                case .identifier?: isNumber && parts.last == NHSNumber.system
                case .url?: isNumber
                default: false
                }
            guard isSound else { return .unknown }
            if isNumber { numbers.append(Bytes(name.utf8)) }
        }
        return .known(numbers: numbers)
    }

    private static func tag(of term: Bytes) -> Term.Tag? {
        term.dropFirst(2).first.flatMap(Term.Tag.init)
    }

    /// Whether a lookup of the resources that have a term in each clause skips this one, although it may have matched.
    func mayBeMissed(by clauses: [[TermRange]]) -> Bool {
        let failed: [[TermRange]] = clauses.filter { !hasTerm(in: $0) }
        guard !failed.isEmpty else { return false }
        let byOwner: [[TermRange]] = clauses.filter { $0.contains(where: isOfOwner) }
        if case .known(let numbers) = owner, !byOwner.isEmpty {
            // Its other values may be altered, so they do not count for its own patient.
            return byOwner.allSatisfy { hasTerm(in: $0) || mayName(numbers, $0) }
        }
        return !failed.contains(where: isRuledOut)
    }

    private func hasTerm(in clause: [TermRange]) -> Bool {
        clause.contains { range in terms.contains(where: range.contains) }
    }

    private func isOfOwner(_ range: TermRange) -> Bool {
        ownerIDs.contains { range.lower.starts(with: $0) }
    }

    /// A reference can have an id and an identifier, of which only one is left.
    private func mayName(_ numbers: [Bytes], _ clause: [TermRange]) -> Bool {
        guard !numbers.isEmpty else {
            return clause.allSatisfy { Self.tag(of: $0.lower) == .identifier }
        }
        return clause.contains { range in numbers.contains { range.lower.firstRange(of: $0) != nil }
        }
    }

    /// Whether the members that a failed clause tests are readable, so that the intact resource would fail it too.
    private func isRuledOut(by clause: [TermRange]) -> Bool {
        func hasValue(_ range: TermRange, idBytes: Int) -> Bool {
            terms.contains { $0.starts(with: range.lower.prefix(idBytes)) }
        }
        return clause.allSatisfy { range in
            let term: Bytes = range.lower
            if term.first == Term.anyReference {
                guard !links.contains(term) else { return false }
                if case .known = owner { return true }
                return !Self.patientLinks.contains { term.starts(with: $0) }
            }
            switch term.dropFirst().first {
            // The ranges of one clause are forms of the same element.
            case Term.traceOrdinal?: return clause.contains { hasValue($0, idBytes: 3) }
            case Term.customOrdinal?: return hasValue(range, idBytes: 10)
            default:
                return Self.identityIDs.contains { term.starts(with: $0) }
                    || !isOfOwner(range) && hasValue(range, idBytes: 2)
            }
        }
    }

    /// It has no id, which may be another patient's NHS number.
    var failure: SearchError {
        SearchError(
            .damaged,
            "The \(type) at revision \(revision) is damaged, and this request may need it. "
                + "An operator should run spinectl doctor, and rewrite it from its source")
    }
}
