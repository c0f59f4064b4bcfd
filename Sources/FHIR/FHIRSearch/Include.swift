import FHIRCore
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
        var seen = Set(matches.map(\.position))
        var (added, bytes) = ([Resource](), 0)
        var (frontier, applicable) = (matches, includes)
        while !frontier.isEmpty, !applicable.isEmpty {
            let before = added.count
            for resource in frontier {
                for include in applicable {
                    try forEachRelated(to: resource, include) { found in
                        guard seen.insert(found.position).inserted else { return }
                        added.append(found)
                        bytes += found.record.value.count
                        guard added.count <= limits.includesMax, bytes <= limits.includedBytesMax
                        else { throw tooManyIncludes }
                    }
                }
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
            for hit in try sources(of: resource, include) { try body(hit.resource(in: self)) }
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
}
