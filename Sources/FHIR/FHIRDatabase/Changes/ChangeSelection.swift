import FHIRCore
import FHIRSearch
import Primitives
import RecordModel

/// The resources that a follower keeps a copy of. The caller's scopes and the record policy apply beside it.
package struct ChangeSelection: Sendable {
    /// The listed patients' records in one state.
    struct Records: Sendable {
        /// nil if they are not known for this state.
        var ids: Set<String>?
        /// The partition's resources of linked types.
        var linked: Set<Bytes> = []
    }

    package struct Question: Sendable {
        package let type: String
        /// The view is of an earlier state than the span's end.
        package let isBefore: Bool
        /// Only the resource's id and its references to patients are known, so other filters must be left out.
        package let isErased: Bool
        let records: Records?
    }

    /// A resource is selected if one of the searches matches it.
    package typealias Searches = @Sendable (Question, SearchView) throws -> [Search]

    let types: [String]
    let searches: Searches
    /// The names of the searches' filters, by type.
    private let filters: [String: [String]]
    /// Finds the ids of all the patients whose records are selected, if it lists them.
    var listed: (@Sendable (SearchView, _ isBefore: Bool) throws -> Set<String>)?
    /// The types that are selected for being in a record, which a write to another resource can change.
    var linked: [String] = []
    /// Those are too many to compare all of them, so the links of the written resources are followed.
    var followsWrites = false

    package init(types: [String], filters: [String: [String]], searches: @escaping Searches) {
        (self.types, self.filters, self.searches) = (types, filters, searches)
    }

    /// Whether the resources that may have matched through an erased one link to it, or are in its patients' records.
    func canTrace(erased remains: [Resource]) -> Bool {
        filters.allSatisfy { type, names in
            names.allSatisfy { name in
                let reverse: Int = name.split(separator: ":").count { $0.hasSuffix("_has") }
                let isOpaque: Bool =
                    ["_list", "_filter"].contains(name) || name.hasSuffix(":below")
                    || name.hasSuffix(":above") || reverse + name.count { $0 == "." } > 1
                return !isOpaque
                    && (reverse == 0
                        || !RecordTypes.isLinked(type) && RecordTypes.filed.contains(type)
                            && remains.allSatisfy { !$0.mentioned.isEmpty })
            }
        }
    }
}

extension Resource {
    /// The ids and NHS numbers of the patients that it names.
    var mentioned: Set<String> {
        let mentions = PatientMentions(in: tree)
        return mentions.ids.union(mentions.numbers)
    }
}

/// Tests resources against a selection in one view.
final class ChangeJudge {
    enum Verdict {
        /// By the scopes or the policy.
        case hidden
        case unmatched
        /// As the caller sees it.
        case selected(Resource)
    }

    let view: SearchView
    private let selection: ChangeSelection
    private let isBefore: Bool
    private let records: ChangeSelection.Records?
    /// By whether the resource is erased, and by type.
    private var compiled: [Bool: [String: [Search]]] = [:]

    init(
        _ selection: ChangeSelection, _ records: ChangeSelection.Records?, isBefore: Bool,
        in view: SearchView
    ) {
        (self.selection, self.records) = (selection, records)
        (self.isBefore, self.view) = (isBefore, view)
    }

    func searches(of type: String, isErased: Bool = false) throws -> [Search] {
        if let known = compiled[isErased]?[type] { return known }
        let question = ChangeSelection.Question(
            type: type, isBefore: isBefore, isErased: isErased, records: records)
        let made: [Search] = try view.allowingUnindexed { try selection.searches(question, view) }
        compiled[isErased, default: [:]][type] = made
        return made
    }

    /// - Parameter hasMatched: the filters are tested only if the screen has changed the content.
    func verdict(on stored: Resource, hasMatched: Bool = false) throws -> Verdict {
        guard try view.shows(stored.version), let shown = try view.screened(stored) else {
            return .hidden
        }
        if hasMatched, shown === stored { return .selected(shown) }
        return try searches(of: stored.key.type).contains { try $0.wouldMatch(shown) }
            ? .selected(shown) : .unmatched
    }

    func selected(_ stored: Resource, hasMatched: Bool = false) throws -> Resource? {
        guard case .selected(let shown) = try verdict(on: stored, hasMatched: hasMatched) else {
            return nil
        }
        return shown
    }

    /// Whether the caller could see an erased version, and may have a copy of it; nil if that cannot be known.
    ///
    /// - Parameter mayHaveMatched: through something else that has been erased.
    func mayHaveSelected(_ remains: Resource, mayHaveMatched: Bool) throws -> Bool? {
        let type: String = remains.key.type
        guard
            try mayHaveMatched || remains.isLost && type != "Patient"
                || searches(of: type, isErased: true).contains(where: { try $0.wouldMatch(remains) }
                )
        else { return false }
        return try view.showsErased(remains)
    }

    /// The changes that can move a resource into or out of the selection without writing it.
    func interest() throws -> LinkInterest {
        var interest = LinkInterest()
        for type in selection.types {
            let searches: [Search] = try searches(of: type)
            interest.guards = searches.last?.dependencies ?? interest.guards
            if view.isConfined(type) || searches.contains(where: \.followsReferences) {
                interest.followsNumbers = true
            }
            if view.screensByPatient(type) { interest.followsProtection = true }
        }
        return interest
    }
}
