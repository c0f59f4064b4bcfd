import FHIRCore
import FHIRPath
import FHIRSchema
import JSON
import Primitives
import RecordModel
import RecordStore

extension PatientRecords {
    /// For `$everything`: the visible resources that a page refers to, directly or through resources that are filed
    /// under nobody. Other patients' resources are left out.
    ///
    /// - Parameter isListed: whether a resource of this type that is in the record is a match on some page.
    package func included(
        for page: [Resource], of ids: Set<String>?, isListed: (String) -> Bool
    ) throws -> [Resource] {
        var seen = Set(page.map(\.position))
        var examined: Set<Bytes> = []
        var (added, bytes) = ([Resource](), 0)
        var pending = page[...]
        while let source = pending.popFirst() {
            var targets = try canonicalTargets(of: source)
            for link in localTargets(in: source.node.json)
            where link.type != "Subscription" && examined.insert(link.key).inserted {
                // A listed attachment is not read twice, since it may be large.
                if isListed(link.type), RecordTypes.attachments.contains(link.type) { continue }
                // Another patient is never included, and a Group may name thousands.
                if link.type == "Patient", ids?.contains(link.id) == false { continue }
                // Not the version that a link names, which may be outdated or have been misfiled.
                if let target = try view.resource(link.key) { targets.append(target) }
            }
            for target in targets where seen.insert(target.position).inserted {
                if try isFiled(target.node, under: ids) {
                    if isListed(target.key.type) { continue }
                } else if try isOwnOrUnfiled(target, of: ids) {
                    pending.append(target)
                } else {
                    continue
                }
                added.append(target)
                bytes += target.record.value.count
                guard added.count <= view.limits.includesMax, bytes <= view.limits.includedBytesMax
                else { throw view.tooManyIncludes }
            }
        }
        return added
    }

    /// Definitions, such as the Questionnaire of a response. Their own canonicals are not followed.
    private func canonicalTargets(of resource: Resource) throws -> [Resource] {
        guard RecordTypes.personal.contains(resource.key.type) else { return [] }
        return try Parameter.standard(of: resource.key.type).filter { $0.kind == .reference }
            .flatMap { parameter in
                try parameter.values(in: resource.node).flatMap { value -> [Resource] in
                    guard case .url = value,
                        view.localReference(value).map({ SearchView.isCanonical($0.type) }) != false
                    else { return [] }
                    return try view.resolve(value, among: parameter.targets, versioned: true)
                }
            }
    }

    /// The patients that a Reference names.
    package func patients(named reference: JSONValue) throws -> Set<String> {
        if let target = localTarget(ofReference: reference) {
            guard target.type == "Patient" else { return [] }
            let found: Set<String> = try isBareNumber(target.id) ? holders(of: target.id) : []
            return found.isEmpty ? [target.id] : found
        }
        return try number(ofReference: reference).map(holders(of:)) ?? []
    }

    /// The patients under whom a resource is filed directly.
    package func owners(of resource: Resource) throws -> Set<String> {
        let mentions = PatientMentions(in: resource.tree)
        let numbers: Set<String> = try mentions.numbers.union(mentions.ids.filter(isBareNumber))
        return try mentions.ids.union(numbers.flatMap { try holders(of: $0) }).filter {
            try isFiledDirectly(resource.node, under: [$0])
        }
    }
}
