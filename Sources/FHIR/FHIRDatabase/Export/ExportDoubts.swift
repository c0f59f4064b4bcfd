import AccessModel
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// One partition's notices of the codes that an export's filters cannot judge. They are those of a search with each filter.
struct ExportDoubts {
    /// For the codes within chains, which are not listed.
    let caveat: String?
    private var named: [(resource: Resource, notice: String)] = []
    /// The types that may have more such resources than `named`.
    private var unlisted: Set<String> = []

    var isEmpty: Bool { named.isEmpty && unlisted.isEmpty }

    /// - Parameter view: at the job's revision. It must not have parsed the filters yet.
    init(_ selection: ExportSelection, _ db: Database, in view: SearchView) throws {
        view.now = Int64(clamping: selection.job.time)
        var searches: [Search] = []
        for type in selection.parameters.filters.keys.sorted()
        where db.access.allowsSome(.search, of: type) {
            searches += try view.allowingUnindexed {
                try selection.parameters.searches(of: type, in: view)
            }
        }
        caveat = Search.caveatOnNestedCodes(in: searches)
        for filter in searches where filter.canDoubt {
            var search: Search = filter
            if !selection.job.isSystemLevel {
                search.restrict {
                    view.patientRecords.criterion(.whole, selection.patients, of: $0)
                }
            }
            if !view.traits.isAllLocal { search.keepToOwnPartition() }
            if try !addAll(of: search, in: view) { unlisted.formUnion(search.types) }
        }
    }

    /// - Returns: false if the search has not listed all its doubts. An export has none of a search's limits, so it goes on.
    private mutating func addAll(of search: Search, in view: SearchView) throws -> Bool {
        guard view.work < view.limits.workMax / 2 else { return false }
        do {
            let found: Search.Doubts = try search.doubts(hasSeenAll: false)
            for (resource, notice) in zip(found.resources, found.notices) {
                named.append((resource, notice))
            }
            return found.notices.count == found.resources.count
        } catch let error as SearchError {
            if error.kind == .damaged { throw error }
            return false
        }
    }

    /// An OperationOutcome for each notice.
    ///
    /// - Parameter note: called for each line that names a resource. Those lines come first.
    func lines(note: ExportChunk.Note) -> Bytes {
        var notices: [String] = []
        for (resource, notice) in named {
            note(resource.record.key, resource.tree)
            notices.append(notice)
        }
        notices += unlisted.sorted().map(Search.Doubts.notice(ofFurther:))
        var bytes: Bytes = []
        for notice in notices {
            let issue: JSONValue = [
                "severity": "warning", "code": "incomplete", "diagnostics": .string(notice),
            ]
            let outcome: JSONValue = ["resourceType": "OperationOutcome", "issue": .array([issue])]
            outcome.write(into: &bytes)
            bytes.append(UInt8(ascii: "\n"))
        }
        return bytes
    }
}
