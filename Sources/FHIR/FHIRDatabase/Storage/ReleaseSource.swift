import FHIRCore
import FHIRSearch
import FHIRTerminology
import Primitives
import SNOMED

/// The cluster's terminology release, as one member has it. All bases of a process share one source.
package protocol ReleaseSource: AnyObject, Sendable {
    /// The release in use, which may be none; nil if only `current` can tell.
    var leased: Release?? { get }
    /// For background work: the last one that this member has seen in use.
    var latest: Release? { get }
    /// When the cluster's releases last changed, in microseconds since 1970.
    var changedAt: UInt64 { get }

    func current() async throws(FHIRFailure) -> Release?
}

/// The release of one view. It is fetched only when the view needs it, and stays the same in all the view's runs.
final class ViewRelease: ViewTerminology {
    private static let listedMax: Int = 1_000

    /// For a search of many patients that reports its doubts: a small set becomes index terms, so that no other code is read.
    var listsCodes: Bool = false
    private let db: Database
    private var known: Result<Release?, FHIRFailure>?
    /// The last run's result is void, because it needed the release.
    private(set) var isWanted: Bool = false

    private var hasJudged: Bool = false

    init(_ db: Database) { self.db = db }

    func get() throws(FHIRFailure) -> Release? {
        guard let source = db.settings.releases else { return nil }
        if known == nil, let leased = source.leased { known = .success(leased) }
        guard let known else {
            isWanted = true
            throw FHIRFailure(.unavailable(reason: "the terminology release is not confirmed yet"))
        }
        return try known.get()
    }

    func fetch() async {
        do { known = .success(try await db.settings.releases?.current()) } catch {
            known = .failure(error)
        }
        isWanted = false
    }

    /// Whether a set of codes that the view's criteria name may have had other members at that time or later.
    func mayHaveChanged(since time: Int64, in view: SearchView) throws -> Bool {
        guard hasJudged else { return false }
        if known != nil, db.settings.releases?.changedAt ?? 0 >= time { return true }
        var written = Search(view, types: ["CodeSystem", "ValueSet"])
        return try view.asServer(.definitions) {
            _ = try written.addFilter(
                "_lastUpdated", "ge" + Moment.instant(microseconds: UInt64(clamping: time)))
            return try written.count() > 0
        }
    }

    func judge(_ question: CodeJudge.Question, in view: SearchView) throws -> CodeJudge {
        let matcher: CodeMatcher = try Definitions(db).matcher(for: question, in: view)
        hasJudged = true
        let usesRelease: Bool = matcher.systems.contains {
            (try? known?.get())?.edition(system: $0) != nil
        }
        let members: [(system: String, code: String)]? =
            try listsCodes || !matcher.canDoubt
            ? matcher.codes(limit: listsCodes ? Self.listedMax : view.limits.valuesMax) : nil
        let listed: Set<[String]>? =
            matcher.canDoubt ? members.map { Set($0.map { [$0.system, $0.code] }) } : nil
        return CodeJudge(
            members: members,
            doubts: !matcher.canDoubt ? .never : usesRelease ? .release : .possible
        ) {
            [unowned view] system, code in
            switch try matcher.judge(system: system, code: code, charge: view.charge(concepts:)) {
            case .member where listed?.contains([system, code]) == false:
                (
                    true,
                    "'\(code)' is in the set, but only a search of one patient finds an expression or another spelling"
                )
            case .member: (true, nil)
            case .notMember: (false, nil)
            case .doubtful(let isMember, let reason):
                (isMember, "the code '\(code.prefix(100))' cannot be judged, because \(reason)")
            }
        }
    }
}
