import FHIRCore
import FHIRPath
import FHIRSchema
import Primitives
import RecordModel

/// One `_include` or `_revinclude` (R4 "Search", "Including other resources in result").
struct Include {
    var isReverse: Bool
    var iterates: Bool
    /// nil for `*`.
    var source: String?
    /// nil for `*`.
    var parameter: Parameter?
    var target: String?
}

extension SearchView {
    func include(_ name: String, _ value: String) throws -> Include {
        let include = try parseInclude(name, value)
        if include.isReverse, let source = include.source {
            for link in links(include, of: source) { try requireIndex(of: link) }
        }
        return include
    }

    private func parseInclude(_ name: String, _ value: String) throws -> Include {
        let modifier = name.split(separator: ":", maxSplits: 1).dropFirst().first.map(String.init)
        // `recurse` is the name in STU3, which many clients still send.
        if let modifier, modifier != "iterate", modifier != "recurse" {
            throw SearchError.unsupported(modifier, of: name)
        }
        var include = Include(isReverse: name.hasPrefix("_revinclude"), iterates: modifier != nil)
        if value == "*" { return include }
        let parts = value.split(separator: ":", omittingEmptySubsequences: false).map(String.init)
        guard parts.count == 2 || parts.count == 3, ResourceType.exists(parts[0]),
            parts.dropFirst(2).allSatisfy(ResourceType.exists)
        else {
            throw SearchError.invalid(
                name, "it takes Type:parameter, Type:parameter:TargetType or *")
        }
        (include.source, include.target) = (parts[0], parts.count == 3 ? parts[2] : nil)
        if parts[1] == "*" { return include }
        guard let parameter = try parameter(parts[1], of: parts[0]), parameter.kind == .reference
        else {
            throw SearchError.invalid(name, "\(parts[0]) has no reference parameter '\(parts[1])'")
        }
        if let target = include.target, !parameter.targets.isEmpty,
            !parameter.targets.contains(target)
        {
            throw SearchError.invalid(name, "'\(parts[1])' cannot refer to \(target)")
        }
        include.parameter = parameter
        return include
    }

    /// The resources that the includes add to a page's matches, each once.
    func included(for matches: [Resource], _ includes: [Include]) throws -> [Resource] {
        guard !includes.isEmpty else { return [] }
        var seen = Set(matches.map(\.position))
        var (added, bytes) = ([Resource](), 0)
        var (frontier, applicable) = (matches, includes)
        func add(_ found: Resource) throws {
            guard seen.insert(found.position).inserted else { return }
            added.append(found)
            bytes += found.record.value.count
            guard added.count <= limits.includesMax, bytes <= limits.includedBytesMax else {
                throw tooManyIncludes
            }
        }
        while !frontier.isEmpty, !applicable.isEmpty {
            let before = added.count
            for resource in frontier {
                for include in applicable { try forEachRelated(to: resource, include, add) }
            }
            if applicable.contains(where: { $0.isReverse && $0.source == nil }) {
                try forEachLogicalReferrer(of: frontier, add)
            }
            (frontier, applicable) = (Array(added[before...]), includes.filter(\.iterates))
        }
        return added
    }

    var tooManyIncludes: SearchError {
        SearchError(
            .tooCostly,
            "_include and _revinclude add more than \(limits.includesMax) resources or \(limits.includedBytesMax) bytes "
                + "to a page. Lower _count, or search for the related resources separately")
    }

    private func links(_ include: Include, of type: String) -> [Parameter] {
        include.parameter.map { [$0] }
            ?? Parameter.standard(of: type).filter { $0.kind == .reference }
    }

    /// Reads the resources one at a time, so that the limits apply before all are in memory.
    private func forEachRelated(
        to resource: Resource, _ include: Include, _ body: (Resource) throws -> Void
    ) throws {
        guard !include.isReverse else {
            for hit in try sources(of: resource, include) {
                // A search has screened its hits, and `referrers` has not.
                try
                    (include.source == nil
                    ? screened(hit.stored(in: self, form: resultForm))
                    : hit.resource(in: self, form: resultForm))
                    .map(body)
            }
            return
        }
        guard include.source == nil || include.source == resource.key.type else { return }
        for parameter in links(include, of: resource.key.type) {
            for value in parameter.values(in: resource.node) {
                try resolve(
                    value, among: include.target.map { [$0] } ?? parameter.targets, versioned: true
                ).forEach(body)
            }
        }
    }

    private func sources(of resource: Resource, _ include: Include) throws -> [Hit] {
        guard include.target == nil || include.target == resource.key.type else { return [] }
        let limit = limits.includesMax + 1
        let hits =
            try include.source.map { source in
                let criteria = try links(include, of: source).map {
                    criterion($0, try referenceTest($0, toRecordsOf: resource))
                }
                return try find(source, [.any(of: criteria)], limit: limit, workMax: .max).hits
            } ?? mergedKeys(of: resource).flatMap { try referrers(of: $0, limit: limit) }
        guard hits.count < limit else { throw tooManyIncludes }
        return hits
    }

    /// For `_revinclude=*`: the resources that refer to a target by its canonical URL or NHS number, which `referrers`
    /// does not find. One search of each type serves all the targets.
    private func forEachLogicalReferrer(of targets: [Resource], _ body: (Resource) throws -> Void)
        throws
    {
        let definitions: [Resource] = targets.filter { Self.isCanonical($0.key.type) }
        let patients: [String] = try targets.filter { $0.key.type == "Patient" }.flatMap {
            try patientRecords.linked(to: $0.key.id).sorted()
        }.filter { try !patientRecords.numbers(of: $0).isEmpty }
        guard !definitions.isEmpty || !patients.isEmpty else { return }
        for type in ResourceType.all {
            var criteria: [Criterion] = []
            for link in Parameter.standard(of: type) where link.kind == .reference {
                var tests: [ValueTest] = []
                if Parameter.canonicalLinks.contains(link.id) {
                    tests = definitions.filter { link.mayRefer(to: $0.key.type) }.compactMap {
                        canonicalTest(parser(link), to: $0)
                    }
                }
                // The parameters that file a resource under a patient are always indexed.
                if !patients.isEmpty, link.mayRefer(to: "Patient"), isIndexed(link) {
                    tests.append(try patientRecords.numberTest(parser(link), patients))
                }
                if !tests.isEmpty { criteria.append(criterion(link, .any(of: tests))) }
            }
            guard !criteria.isEmpty else { continue }
            let limit: Int = limits.includesMax + 1
            let hits = try find(type, [.any(of: criteria)], limit: limit, workMax: .max).hits
            guard hits.count < limit else { throw tooManyIncludes }
            for hit in hits { try body(hit.resource(in: self)) }
        }
    }
}

extension Parameter {
    fileprivate func mayRefer(to type: String) -> Bool { targets.isEmpty || targets.contains(type) }

    /// The IDs of R4's reference parameters that may select a canonical or a URI.
    fileprivate static let canonicalLinks: Set<Bytes> = Set(
        Schema.r4.resourceTypes.flatMap { root in
            standard(of: root.name).filter { parameter in
                parameter.kind == .reference
                    && parameter.paths.contains { path in
                        let types = try? path.expression.checkPaths(on: [root], in: root)
                        return types?.contains { $0.primitive != nil } ?? true
                    }
            }.map(\.id)
        })
}
