import FHIRCore
import FHIRSearch
import FHIRValidation
import JSON
import Primitives
import RecordModel

/// A request for one page of a search, or of an operation that returns a searchset.
package struct SearchsetRequest: Sendable {
    /// Takes the matches of a page. The warning tells of resources that are left out.
    typealias Additions =
        @Sendable (SearchView, [Resource]) throws -> (included: [Resource], warning: String?)

    private static let formNames = Paging.names.union(ResultShape.names).union([
        "_total", "_offset",
    ])

    package let target: SearchTarget
    package var items: [QueryItem]
    package let base: String
    /// Unknown parameters are refused.
    package var isStrict = true
    package var explains = false
    /// As in `ViewOptions`. Only for criteria that the server has chosen, since parsing has no budget.
    package var isBrief: Bool = false
    /// Whether the audit entry names a patient whatever the matches are.
    package var namesPatient: @Sendable () -> Bool = { true }
    package var paging: Paging
    /// The form in which results are read. `.index` suits a response that has their stored text.
    package var resultForm: Resource.Form = .tree
    /// Matches of other types only lead to included resources; nil shows all.
    var shownTypes: [String]?
    /// Replaces the search's own includes.
    var additions: Additions?

    package init(_ target: SearchTarget, _ items: [QueryItem], base: String, _ limits: FHIRLimits)
        throws(FHIRFailure)
    {
        (self.target, self.items, self.base) = (target, items, base)
        paging = try Paging(items, limits)
    }

    package var path: String { target.path }
    var total: String? { items.last { $0.name == "_total" }?.value }

    func checkTotal() throws(FHIRFailure) {
        guard [nil, "none", "estimate", "accurate"].contains(total) else {
            throw FHIRFailure(.invalidRequest, .value, "_total must be none, estimate or accurate")
        }
    }

    /// The NHS number by which it names its patient, if it does.
    var nhsNumber: String? {
        guard let named = items.first(where: { WithheldProbe.patientNames.contains($0.name) })
        else { return nil }
        let end = String(decoding: named.value.utf8.suffix(10), as: UTF8.self)
        return NHSNumber.isValid(end) ? end : nil
    }

    /// The parameters that select resources.
    var selecting: [QueryItem] { items.filter { !Self.formNames.contains($0.name) } }
}

/// The contents of a searchset Bundle.
package struct SearchsetPage: Sendable, HoldsRecords {
    package let ignored: Set<QueryItem>
    package let shape: ResultShape
    package private(set) var matches: [Resource] = []
    package var total: Int?
    package var next: String?
    package var previous: (token: String, count: Int)?
    package var plan: String?
    /// A limit of the search itself.
    package var caveat: String?
    /// They say that resources are withheld.
    package var notices: [String] = []
    /// They tell of codes that could not be judged.
    package var doubts: [String] = []
    /// The reasons of the marks on its patients.
    package internal(set) var marks: [RecoveryHold.Reason] = []
    /// A group that it has read has holds or marks, or it has met an invalidated patient.
    var metHolds = false
    package let asked: SearchsetRequest
    package let warning: String?
    package private(set) var added: (included: [Resource], warning: String?) = ([], nil)

    /// - Parameter unknown: the parameters that none of the searched types has.
    init(_ asked: SearchsetRequest, types: [String], unknown: [QueryItem], _ view: SearchView)
        throws
    {
        self.asked = asked
        view.flaws?.warnInsteadOfFailing()
        let codes = unknown.isEmpty ? [] : try view.parameterCodes(of: types)
        warning = try IgnoredParameters(unknown, isStrict: asked.isStrict, codes: codes).warning
        ignored = Set(unknown)
        shape = try ResultShape(asked.items, types: types)
        guard case .resources = asked.target, let type = types.first else { return }
        let used = Set(asked.items.map { String($0.name.prefix { $0 != ":" && $0 != "." }) })
        for code in used.sorted() where try view.parameter(code, of: type)?.hasPathFault == true {
            notices.append(
                "This result may be wrong: the SearchParameter '\(code)' has a path that selects nothing. GET $reindex names it"
            )
        }
    }

    init(_ asked: SearchsetRequest, matches: [Resource], ignored: Set<QueryItem>, warning: String?)
        throws(FHIRFailure)
    {
        (self.asked, self.matches, self.ignored, self.warning) = (asked, matches, ignored, warning)
        shape = try ResultShape([], types: [])
    }

    package var bytesRead: Int {
        (matches + added.included).reduce(0) { $0 + $1.record.value.count }
    }

    mutating func show(_ found: [Resource], including included: [Resource], _ view: SearchView)
        throws
    {
        matches = found.filter { asked.shownTypes?.contains($0.key.type) != false }
        added = try asked.additions?(view, found) ?? (included, nil)
        noteHolds(view.holdReads?.hasWithheld == true)
        noteDamage(view.flaws?.hasPassedDamage == true)
        metHolds = view.hasMetMarks || view.hasMetInvalidated
    }

    mutating func noteHolds(_ haveWithheld: Bool) {
        if haveWithheld, !notices.contains(HoldScreen.notice) { notices.append(HoldScreen.notice) }
    }

    mutating func noteDamage(_ wasPassed: Bool) {
        if wasPassed, !notices.contains(FlawReads.notice) { notices.append(FlawReads.notice) }
    }
}
