import FHIRCore
import FHIRSearch
import Primitives
import RecordModel

/// The resources that a follower keeps a copy of. The caller's scopes and the record policy apply beside it.
package struct ChangeSelection: Sendable {
    package struct Question: Hashable, Sendable {
        package let type: String
        /// The view is of an earlier state than the span's end.
        package let isBefore: Bool
        /// Only the resource's id and its references to patients are known, so other filters must be left out.
        package let isErased: Bool
    }

    /// A resource is selected if one of the searches matches it.
    package typealias Searches = @Sendable (Question, SearchView) throws -> [Search]

    let types: [String]
    let searches: Searches
    /// The patients who have joined or left the selection other than by a merge.
    package var patients: Set<String> = []
    /// The ids of all the patients whose records are selected, if it lists them.
    var listed: Set<String>?
    /// The types whose whole selection is compared, because a write to any resource can change it.
    package var comparesAll: [String] = []
    /// The types whose erasures are reported although the policy may have withheld the resource, if the scopes cover the
    /// whole type. The searches must not reveal whose it was.
    var namesErased: Set<String> = []

    package init(types: [String], searches: @escaping Searches) {
        (self.types, self.searches) = (types, searches)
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
    private var compiled: [ChangeSelection.Question: [Search]] = [:]

    init(_ selection: ChangeSelection, isBefore: Bool, in view: SearchView) {
        (self.selection, self.isBefore, self.view) = (selection, isBefore, view)
    }

    func searches(of type: String, isErased: Bool = false) throws -> [Search] {
        let question = ChangeSelection.Question(type: type, isBefore: isBefore, isErased: isErased)
        if let known = compiled[question] { return known }
        let made: [Search] = try view.allowingUnindexed { try selection.searches(question, view) }
        compiled[question] = made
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

    /// Whether the caller may have a copy of an erased resource, by what remains of one of its versions.
    func mayHaveSelected(_ remains: Resource) throws -> Bool {
        let type: String = remains.key.type
        return try
            (selection.namesErased.contains(type) && !view.isConfined(type)
            || view.showsErased(remains))
            && searches(of: type, isErased: true).contains {
                try $0.wouldMatch(remains)
            }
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
