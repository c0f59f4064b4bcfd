import FHIRCore
import Primitives
import RecordModel
import RecordStore

/// Withholds or redacts resources within a view's confinement. A search tests the redacted content, so it cannot find a
/// resource by a hidden field. It serves one view, on one thread.
package final class Screen {
    /// Takes a version, and the resource's latest content if that is another. It returns nil to withhold the version.
    package typealias Judge = (Resource, _ latest: Resource?, SearchView) throws -> Resource?

    package typealias Holds = (
        concerns: (Bytes, SearchView) throws -> Bool,
        judge: (Resource, SearchView) throws -> Resource?
    )

    /// These parameters name a resource, and tell nothing else of it.
    package static let identifyingCodes: Set = ["_id", "identifier"]
    /// The parameters on the elements that the redaction of a restricted person keeps.
    private static let openParameters: Set<Bytes> = Set(
        Filing.personTypes.flatMap { type in
            [
                "identifier", "active", "name", "family", "given", "phonetic", "gender",
                "birthdate", "deceased", "death-date", "link", "patient",
            ]
            .compactMap { Parameter.standard($0, of: type)?.id }
        })

    /// Those of them that a very restricted person keeps too.
    private static let namingParameters: Set<Bytes> = Set(
        Filing.personTypes.flatMap { type in
            ["identifier", "active", "link", "patient"].compactMap {
                Parameter.standard($0, of: type)?.id
            }
        })

    /// It may redact people, wherever they are held, and withhold any resource that is labelled `R` or `V`.
    package let redacts: Bool
    /// The prefixes of the keys that it may withhold for other reasons.
    fileprivate let guarded: [Bytes]
    private let judge: Judge
    /// Set while the base has recovery holds. They are judged first.
    var holds: Holds?
    private var last: (stored: Resource, shown: Resource?)?
    private var hidesNames: Bool?

    package init(redacts: Bool, guarded: [Bytes], judge: @escaping Judge) {
        (self.redacts, self.guarded, self.judge) = (redacts, guarded, judge)
    }

    package func affects(_ type: String) -> Bool {
        holds != nil || redacts || guarded.contains { $0.starts(with: "\(type)/".utf8) }
    }

    /// Whether the index's terms for a parameter may come from a hidden element.
    func mayRedact(_ parameter: Parameter) -> Bool {
        (redacts || holds != nil)
            && (parameter.isCustom
                || Filing.personTypes.contains(parameter.type)
                    && !Self.openParameters.contains(parameter.id))
    }

    /// Whether some restriction hides the elements that a parameter selects.
    func mayHide(_ parameter: Parameter) -> Bool {
        redacts
            && (parameter.isCustom
                || Filing.personTypes.contains(parameter.type)
                    && !Self.namingParameters.contains(parameter.id))
    }

    /// Whether a restriction withholds a service's records of the type. A Bundle or Binary is also guarded for its label.
    func withholdsRecords(of type: String) -> Bool {
        redacts && type != "Binary"
            && guarded.contains {
                $0.starts(with: "\(type)/".utf8) && !$0.elementsEqual("Bundle/".utf8)
            }
    }

    /// Whether an index entry that meets the criteria leaves it open that the resource is a match.
    func mustJudge(
        _ entry: DerivedEntry, _ criteria: [Criterion], isCounting: Bool, in view: SearchView
    ) throws -> Bool {
        if guarded.contains(where: entry.key.starts(with:)) { return true }
        if try holds?.concerns(entry.key, view) == true { return true }
        guard redacts, let type = ResourceKey(entry.key)?.type,
            let security = Parameter.standard("_security", of: type)
        else { return false }
        let labels = ["R", "V"].map { Term.make(security.id, .token, $0.utf8, "") }
        if entry.terms.contains(where: { labels.contains(where: $0.starts(with:)) }) { return true }
        let parameters = criteria.flatMap { $0.filters ?? [] }.map {
            Bytes($0.range.lower.prefix(2))
        }
        guard Filing.personTypes.contains(type) else {
            return parameters.contains { $0.last == Term.customOrdinal }
        }
        guard isCounting, parameters.allSatisfy(Self.openParameters.contains) else { return true }
        return try !parameters.allSatisfy(Self.namingParameters.contains) && mayHideNames(in: view)
    }

    /// A person without a label is very restricted through a merge, a copy or a relative. Only a base that holds all
    /// Patients can rule that out.
    private func mayHideNames(in view: SearchView) throws -> Bool {
        if let hidesNames { return hidesNames }
        guard holds == nil, view.traits.isAllLocal, view.isCurrent,
            try !view.patientRecords.followsRegistry(),
            let security = Parameter.standard("_security", of: "Patient")
        else { return true }
        let label: TermRange = .prefix(Term.make(security.id, .token, "V".utf8, ""))
        var labelled = try view.reader.terms(in: label, descending: false)
        let found =
            try labelled.next() != nil
            || !view.unindexed(prefix: Bytes("Patient/".utf8), having: [[label]]).isEmpty
            || IdentityRecord.Kind.veryRestricted.exists(in: view.reader)
        hidesNames = found
        return found
    }

    fileprivate func apply(to stored: Resource, isLatest: Bool, in view: SearchView) throws
        -> Resource?
    {
        guard let resource = holds == nil ? stored : try holds?.judge(stored, view) else {
            return nil
        }
        guard redacts || guarded.contains(where: resource.record.key.starts(with:)) else {
            return resource
        }
        if let last, last.stored === resource { return last.shown }
        let shown = try view.asServer(.policyFacts) {
            try judge(resource, isLatest ? nil : view.latestContent(after: resource), view)
        }
        last = (resource, shown)
        return shown
    }
}

extension SearchView {
    /// The resource as the caller may see it; nil if it is withheld.
    ///
    /// - Parameter isLatest: it is known that the view's partition has no later version.
    package func screened(_ resource: Resource, isLatest: Bool = false) throws -> Resource? {
        guard let screen else { return resource }
        let isPast = resource.position.isForeign && partitions?.known.isPast == true
        return try screen.apply(to: resource, isLatest: isLatest && !isPast, in: self)
    }

    /// A deletion counts as the version before it. A damaged version is left for its reader to report.
    package func screened(_ version: RecordVersion) throws -> RecordVersion? {
        guard screen?.affects(ResourceKey(version.key)?.type ?? "") == true,
            version.content?.matchesChecksum != false,
            let stored = try content(of: version)
        else { return version }
        return try screened(stored).map {
            $0 === stored || version.content == nil ? version : $0.version
        }
    }

    /// The last content of a literal reference's target, also if it has been deleted.
    package func lastContent(at reference: String) throws -> Resource? {
        guard let target = localReference(reference), let newest = try lastVersion(of: target.key)
        else { return nil }
        return try content(of: newest)
    }

    /// nil if no later version has other content.
    package func latestContent(after resource: Resource) throws -> Resource? {
        guard let newest = try lastVersion(of: resource.record.key),
            newest.modRevision != resource.record.modRevision
        else { return nil }
        return try content(of: newest)
    }
}
