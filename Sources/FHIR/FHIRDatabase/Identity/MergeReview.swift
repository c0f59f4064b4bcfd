import AccessModel
import FHIRCore
import FHIRSearch
import FHIRValidation
import Primitives
import RecordModel

/// The records that were written while two Patients were merged. Each may be about the other person.
package struct MergeReview: Sendable {
    /// The list stops after the page that reaches this, with a warning.
    private static let listedMax = 1_000

    /// Each is a `Type/id` in this base.
    package private(set) var written: [String] = []
    /// The URLs that find them all, and those in the bases of the NHS's services.
    package private(set) var searches: [String] = []
    package private(set) var warnings: [String] = []
    private let person: PatientIdentity
    private let source: String
    private let since: String?

    /// - Parameter since: nil if the time of the merge is unknown.
    init(of person: PatientIdentity, source: String, since: HybridTimestamp?) {
        (self.person, self.source) = (person, source)
        self.since = since.map { Moment.instant(microseconds: $0.microseconds) }
        if since == nil {
            warnings.append(
                "The history does not show when the merge was made, so the review covers all records"
            )
        }
        if person.restriction != .unrestricted {
            warnings.append(
                "Both Patients stay restricted. Remove the label from one that does not need it, after the review"
            )
        }
        if person.isDead {
            warnings.append(
                "Patient/\(person.current) is recorded as dead. Check which person has died")
        }
    }

    /// A failure becomes a warning, because the undo has been committed.
    mutating func gather(in db: Database, base: String) async {
        let items = since.map { [QueryItem(name: "_since", value: $0)] } ?? []
        let targets = Set([source, person.current]).sorted().map {
            SearchTarget.everything("Patient", id: $0)
        }
        searches = targets.map {
            base + $0.path + (items.isEmpty ? "" : "?" + PercentCoding.encode(items))
        }
        addOtherBases(of: db, base: base)
        // An administrator gets the name of a summary that an opt-out hides.
        let reader = db.access.policy.kind == .administrator ? db.unscreened : db
        if !ResourceType.all.allSatisfy(reader.seesAll) {
            warnings.append(
                "The list has only the records that you may search. Run each review-search with the scope system/*.rs"
            )
        }
        var names: Set<String> = []
        do throws(FHIRFailure) {
            for target in targets {
                var paging: [QueryItem]? = []
                while let position = paging {
                    guard names.count < Self.listedMax else {
                        throw FHIRFailure(
                            .brokenRule, .tooCostly, "it has reached \(Self.listedMax) records")
                    }
                    let count = QueryItem(name: "_count", value: "\(db.limits.pageEntriesMax)")
                    let page = try await Searcher(db: reader).page(
                        SearchsetRequest(target, items + [count] + position, base: base, db.limits))
                    names.formUnion(page.matches.map { "\($0.key.type)/\($0.key.id)" })
                    paging = page.next.map { [QueryItem(name: "_page", value: $0)] }
                }
            }
        } catch {
            warnings.append(
                "The list is incomplete, so run each review-search. Cause: \(error.diagnostics)")
        }
        written = names.subtracting(["Patient/\(source)"]).sorted()
        db.audit?.note(patients: person.ids, resources: written.map { Bytes($0.utf8) })
    }

    /// Tells of the marks that the committed undo has placed.
    mutating func noteMarks(in db: Database) async {
        let list: String = "GET Patient/\(source)/$merge-review"
        if (try? await db.marks(.mergePending, on: source))?.isEmpty != true {
            warnings.append(
                "Both patients are marked, and the server is still listing the records to review. \(list) shows its progress"
            )
        } else if (try? await db.marks(.mergeReview, on: source))?.isEmpty != true {
            warnings.append(
                "The records that were written during the merge are marked in all bases until they are reviewed. \(list) lists them"
            )
        }
    }

    /// The caller's credentials are for this base, so it gets searches in place of those bases' records.
    private mutating func addOtherBases(of db: Database, base: String) {
        let others: [String] = db.followingBases.keys.filter(
            db.settings.serviceBases.values.contains
        ).sorted()
        guard !others.isEmpty, !person.numbers.isEmpty else { return }
        let numbers = person.numbers.map { "\(NHSNumber.system)|\($0)" }.joined(separator: ",")
        var items = [QueryItem(name: "patient:identifier", value: numbers)]
        if let since { items.append(QueryItem(name: "_lastUpdated", value: "ge" + since)) }
        let root = FHIRBase.root(of: base, mount: db.mount)
        for name in others {
            searches += ["Task", "DocumentReference", "Consent"].map {
                "\(root)/\(name)/\($0)?\(PercentCoding.encode(items))"
            }
        }
        warnings.append(
            "The list leaves out the records in \(others.joined(separator: ", ")). Run each review-search. Without spine/override it omits the summaries of a patient who has opted out"
        )
    }
}
