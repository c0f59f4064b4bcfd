import FHIRSchema

/// A second search, for the resources whose place in the result depends on a code that the terminology cannot judge. It
/// has the other criteria and the view of the first, so it tells only of resources that the caller could have found.
extension Search {
    package struct Doubts {
        package var resources: [Resource] = []
        package var notices: [String] = []

        package static func notice(ofFurther type: String) -> String {
            "Further \(type) resources may have codes that cannot be judged. A narrower search lists them"
        }
    }

    /// Of each type. Further ones get one notice together.
    private static let doubtsMax: Int = 20

    /// Whether `doubts` can find anything.
    package var canDoubt: Bool { criteria.contains { $0.criteria.contains(where: \.canDoubt) } }

    /// - Parameter hasSeenAll: the first search has run to its end.
    package func doubts(hasSeenAll: Bool) throws -> Doubts {
        var found = Doubts()
        for (type, all) in selecting ?? criteria {
            let judged: [Criterion] = all.filter(\.canDoubt)
            guard
                judged.contains(where: {
                    !hasSeenAll || $0.judges.contains(where: \.mayHavePassedDoubt)
                })
            else { continue }
            var probe: [Criterion] = all.filter { !$0.canDoubt } + [.any(of: judged.map(doubtful))]
            if judged.count > 1 { probe += judged.map { .any(of: [$0, doubtful($0)]) } }
            let result: Found = try view.find(
                type, probe, limit: Self.doubtsMax + 1,
                workMax: view.work + view.limits.workMax / 10)
            for hit in result.hits.prefix(Self.doubtsMax) {
                let resource: Resource = try hit.resource(in: view)
                let reasons: [String] = judged.flatMap { self.reasons($0, Subject(resource)) }
                found.resources.append(resource)
                found.notices.append(
                    "Check \(hit.name), which this result may wrongly have or lack: \(reasons.joined(separator: "; "))"
                )
            }
            if result.hits.count > Self.doubtsMax || result.stoppedAt != nil {
                found.notices.append(Doubts.notice(ofFurther: type))
            }
        }
        return found
    }

    /// It does not depend on the data.
    package var caveatOnNestedCodes: String? { Self.caveatOnNestedCodes(in: [self]) }

    /// - Parameter searches: all that one view has parsed.
    package static func caveatOnNestedCodes(in searches: [Search]) -> String? {
        guard let view = searches.first?.view, view.releaseJudges > 0 else { return nil }
        var own: Int = 0
        for search in searches {
            let all: [Criterion] = (search.selecting ?? search.criteria).flatMap(\.criteria)
            own += all.flatMap(\.judges).count(where: { $0.doubts == .release })
        }
        guard view.releaseJudges > own else { return nil }
        return
            "Within a chain, _has or a compound _filter, a code that the terminology release cannot judge is taken as outside the set, and is not listed"
    }

    /// Makes the search also match the resources that `doubts` would name.
    package mutating func includeDoubts() {
        for index in criteria.indices {
            let widened: [Criterion] = criteria[index].criteria.map {
                $0.canDoubt ? Criterion.any(of: [$0, doubtful($0)]) : $0
            }
            criteria[index].criteria = widened
        }
    }

    private func doubtful(_ criterion: Criterion) -> Criterion {
        let indexed: Parameter? = criterion.judgedParameter.flatMap {
            view.isIndexed($0) ? $0 : nil
        }
        return Criterion(
            matches: { subject in
                let isDoubtful: Bool = !reasons(criterion, subject).isEmpty
                try criterion.judges.requireNoFailure()
                return isDoubtful
            },
            filters: indexed.map { parameter in
                criterion.judges.map { $0.filter(parameter.id) { $0.doubt != nil } }
            })
    }

    /// Empty if another of the resource's codes is certainly a member.
    private func reasons(_ criterion: Criterion, _ subject: Subject) -> [String] {
        var reasons: [String] = []
        for value in criterion.judgedParameter?.values(in: subject.node, zone: view.zone) ?? [] {
            for judge in criterion.judges {
                switch judge.verdict(on: value) {
                case (true, nil): return []
                case (_, let doubt?) where !reasons.contains(doubt): reasons.append(doubt)
                default: break
                }
            }
        }
        return reasons
    }
}

extension Criterion {
    fileprivate var canDoubt: Bool { judges.contains { $0.doubts != .never } }
}

extension [CodeJudge] {
    func requireNoFailure() throws {
        for judge in self { if let failure = judge.failure { throw failure } }
    }
}
