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
                    let related =
                        include.isReverse
                        ? try sources(of: resource, include) : try targets(of: resource, include)
                    for found in related where seen.insert(found.position).inserted {
                        added.append(found)
                        bytes += found.record.value.count
                    }
                    guard added.count <= limits.includesMax, bytes <= limits.includedBytesMax else {
                        throw tooManyIncludes
                    }
                }
            }
            (frontier, applicable) = (Array(added[before...]), includes.filter(\.iterates))
        }
        return added
    }

    private var tooManyIncludes: SearchError {
        SearchError(
            .tooCostly,
            "_include and _revinclude add more than \(limits.includesMax) resources or \(limits.includedBytesMax) bytes "
                + "to a page. Lower _count, or search for the related resources separately")
    }

    private func links(_ include: Include, of type: String) -> [Parameter] {
        include.parameter.map { [$0] }
            ?? Parameter.standard(of: type).filter { $0.kind == .reference }
    }

    private func targets(of resource: Resource, _ include: Include) throws -> [Resource] {
        guard include.source == nil || include.source == resource.key.type else { return [] }
        return try links(include, of: resource.key.type).flatMap { parameter in
            try parameter.values(in: resource.node).flatMap {
                try resolve(
                    $0, among: include.target.map { [$0] } ?? parameter.targets, versioned: true)
            }
        }
    }

    private func sources(of resource: Resource, _ include: Include) throws -> [Resource] {
        guard include.target == nil || include.target == resource.key.type else { return [] }
        guard let source = include.source else {
            return try referrers(of: resource.record.key, limit: limits.includesMax + 1)
        }
        let criteria = links(include, of: source).map {
            criterion($0, referenceTest($0, to: resource))
        }
        let found = try find(
            source, [.any(of: criteria)], limit: limits.includesMax + 1, workMax: .max)
        guard found.hits.count <= limits.includesMax else { throw tooManyIncludes }
        return try found.hits.map { try $0.resource(in: self) }
    }
}
