import FHIRCore
import FHIRPath
import FHIRSchema
import FHIRValidation
import JSON
import Primitives
import RecordModel
import RecordStore

/// Criteria that follow references: chains, `_has` and hierarchies.
extension SearchView {
    /// `parameter:Type.rest=value`. Without a type, every target type that has the inner parameter counts.
    func chain(
        _ parameter: Parameter, _ type: String?, _ rest: String, _ value: String, depth: Int,
        comparing: FilterExpression.Operator?
    )
        throws -> Criterion
    {
        var targets = parameter.targets.isEmpty ? ResourceType.all : parameter.targets
        if let type {
            guard targets.contains(type) else {
                throw SearchError.invalid(parameter.code, "it cannot refer to '\(type)'")
            }
            targets = [type]
        }
        var inner: [String: Criterion] = [:]
        var failure: SearchError?
        let outer = joins?.seen
        for target in targets {
            try charge(SearchLimits.resourceWork)
            do {
                inner[target] = try criterion(
                    rest, value, of: target, depth: depth + 1, comparing: comparing)
            } catch let error as SearchError
                where [.invalid, .unsupported, .forbidden].contains(error.kind)
            {
                // One code can be a string for one target and a token for another.
                failure = failure ?? error
            }
        }
        guard !inner.isEmpty else {
            throw failure
                ?? SearchError.invalid(
                    parameter.code, "no type that it refers to has the parameter '\(rest)'")
        }

        if inner.keys.allSatisfy(hides), let target = inner.keys.min() {
            throw SearchError.forbidden(parameter.code, target)
        }

        for (target, criterion) in inner { depend(on: target + "/", criterion) }
        func notePatients(_ keys: [Bytes]) {
            let ids = Set(keys.compactMap { ResourceKey($0)?.id })
            let name = "\(parameter.type).\(parameter.code)"
            chainedPatients[name] = chainedPatients[name]?.intersection(ids) ?? ids
        }
        var filters: [TermFilter]? = [.exact(Term.make(parameter.id, .embedded), isExact: false)]
        // A patient's identifier finds their whole record, even if the Patient is merged or withheld.
        var identified: [ValueTest] = []
        if rest == "identifier", comparing == nil, inner["Patient"] != nil {
            identified = try testsWithoutCopy(parameter, identifier: value)
            filters? += identified.flatMap { $0.inexact.filters ?? [] }
        }
        var searched = inner
        if let joins {
            let identifies = Screen.identifyingCodes.contains(rest)
            let name = [
                parameter.type, parameter.code, type ?? "", rest, value, comparing?.rawValue ?? "",
            ]
            let plan = try joins.plan(name, after: outer?.unplanned) {
                try planChain(parameter, inner, identifies: identifies, limit: $0)
            }
            if !plan.isCut, inner["Patient"] != nil { notePatients(plan.keys) }
            if plan.isCut || !isIndexed(parameter) { filters = nil }
            filters? += try self.filters(of: plan, parameter)
            searched =
                identifies && inner["Patient"] != nil ? ["Patient": .keys(Set(plan.keys))] : [:]
        }
        for (target, criterion) in searched.sorted(by: { $0.key < $1.key }) where filters != nil {
            let identifies = target == "Patient" && Screen.identifyingCodes.contains(rest)
            guard isIndexed(parameter),
                let hits = try identifies
                    ? unscreened({ try findFew(target, criterion) }) : findFew(target, criterion),
                (filters?.count ?? 0) + hits.count <= 3 * limits.innerMatchesMax
            else {
                filters = nil
                break
            }
            if target == "Patient" { notePatients(hits.map(\.key)) }
            for hit in hits {
                let found = try unscreened { try hit.resource(in: self) }
                if target == "Patient" { patientRecords.remember(found: found) }
                let tests =
                    try [referenceTest(parameter, to: found)]
                    + (identifies ? mergedTests(parameter, with: found.key.id) : [])
                filters? += tests.flatMap { $0.inexact.filters ?? [] }
                if target == "Patient", !identifies {
                    let merged: Set<String> = try patientRecords.mergedNumbers(of: found.key.id)
                    filters? += try patientRecords.filters(
                        naming: merged, literals: merged, parser(parameter))
                }
                if identifies { identified += screen == nil ? Array(tests.dropFirst()) : tests }
            }
        }
        // Lookups cannot narrow every criterion. Each partition then reports its own patients.
        if !traits.isAllLocal, joins == nil, filters == nil, let patient = inner["Patient"],
            let hits = try findFew("Patient", patient, .inOwnPartition)
        {
            notePatients(hits.map(\.key))
        }
        // An embedded target that has an NHS number gives its container that name.
        var names: Set<String>?
        if !traits.isAllLocal, joins == nil, rest == "identifier", let filters {
            let parts: [Set<String>?] =
                inner.map { $1.routingNames(on: $0) } + [
                    RoutingNames.implied(by: Array(filters.dropFirst()), on: parameter.type)
                ]
            if !parts.contains(nil) { names = Set(parts.flatMap { $0 ?? [] }) }
        }
        var verdicts: [VersionPosition: Bool] = [:]
        return Criterion(
            matches: { [self] subject in
                func matches(embedded node: FHIRNode) throws -> Bool {
                    try charge(SearchLimits.entryWork)
                    return try inner[node.type.name]?.matches(Subject(contained: node)) ?? false
                }
                let entries = BundleEntries(around: subject.node)
                return try parameter.values(in: subject.node).contains { value in
                    if case .embedded(let node) = value { return try matches(embedded: node) }
                    try charge((entries?.count ?? 0) / 8)
                    if let entry = entries?.target(of: value) {
                        if try matches(embedded: entry.node) { return true }
                        // A stored resource with the same id is another one, unless the entry says so.
                        if entry.fullURL.flatMap(localBases(base).path) == nil { return false }
                    }
                    if identified.contains(where: { $0.matches(value) }) { return true }
                    return try resolve(value, among: Array(inner.keys), versioned: false).contains {
                        target in
                        let verdict =
                            try verdicts[target.position]
                            ?? inner[target.key.type]?.matches(Subject(target))
                        verdicts[target.position] = verdict
                        return verdict ?? false
                    }
                }
            }, filters: filters, names: names)
    }

    /// Match the references to the registry's Patients that a token names, and of which the base has no copy or
    /// only a deleted one.
    private func testsWithoutCopy(_ parameter: Parameter, identifier: String) throws -> [ValueTest]
    {
        let parser = parser(parameter)
        return try SearchValue.split(identifier, at: ",").flatMap { token -> [ValueTest] in
            let parts: [String] = parser.parts(token)
            guard let number = parts.last,
                parts == [number] || parts == [NHSNumber.system, number]
            else { return [] }
            var ids: [String] = try patientRecords.deletedLocalPatients(holding: number).sorted()
            if try patientRecords.standsAlone(number) { ids.append(number) }
            return try ids.flatMap { id -> [ValueTest] in
                try [parser.local(LocalReference(type: "Patient", id: id))]
                    + otherForms(of: id, parser, of: parameter)
            }
        }
    }

    /// `_has:Type:reference:rest=value`.
    func reverseChain(
        _ name: String, _ value: String, of type: String, depth: Int,
        comparing: FilterExpression.Operator?
    ) throws
        -> Criterion
    {
        let parts = name.split(separator: ":", maxSplits: 3, omittingEmptySubsequences: false).map(
            String.init)
        guard parts.count == 4, ResourceType.exists(parts[1]) else {
            throw SearchError.invalid(name, "the form is _has:Type:reference:parameter")
        }
        let source = parts[1]
        guard !hides(source) else { throw SearchError.forbidden("_has", source) }
        guard let link = try parameter(parts[2], of: source), link.kind == .reference else {
            throw SearchError.invalid(name, "\(source) has no reference parameter '\(parts[2])'")
        }
        try requireIndex(of: link)
        let outer = joins?.seen
        guard
            var inner = try criterion(
                parts[3], value, of: source, depth: depth + 1, comparing: comparing)
        else {
            throw SearchError.invalid(name, "\(source) has no parameter '\(parts[3])'")
        }
        depend(on: source + "/", inner)
        let isNested = joins?.seen.all != outer?.all
        let plan = try joins?.plan(
            [type, name, value, comparing?.rawValue ?? ""], after: outer?.unplanned
        ) {
            try planReverseChain(link, inner, to: type, limit: $0)
        }
        if let plan, !plan.isCut { return .keys(Set(plan.keys)) }
        // A planned chain's filters do not hold in other partitions.
        if isNested { inner.filters = nil }
        if plan == nil, let hits = try findFew(source, inner) {
            var keys = try targets(of: hits, link, type)
            if type == "Patient", link.followsMerges {
                let ids = try patientRecords.linked(
                    to: Set(keys.compactMap { ResourceKey($0)?.id }))
                keys = Set(ids.map { LocalReference(type: type, id: $0).key })
            }
            return .keys(keys)
        }
        return Criterion(matches: { [self] subject in
            guard let target = try subject.key.flatMap({ try resource($0) }) else { return false }
            if let plan, type == "Patient",
                let known = try hasMatch(link, inner, forPatient: target.key.id, plan)
            {
                return known
            }
            return try hasMatch(
                source, [criterion(link, referenceTest(link, toRecordsOf: target)), inner])
        })
    }

    /// The keys of the resources of a type that the hits refer to.
    func targets(of hits: [Hit], _ link: Parameter, _ type: String) throws -> Set<Bytes> {
        var keys: Set<Bytes> = []
        var resolved: Set<LocalReference> = []
        for hit in hits {
            for value in link.values(in: try hit.resource(in: self).node) {
                if case .reference(let target) = value, !resolved.insert(target).inserted {
                    continue
                }
                let found: [Resource] = try resolve(
                    value, among: [type], versioned: false, form: .index)
                keys.formUnion(found.map(\.record.key))
                if found.isEmpty, type == "Patient", link.followsMerges {
                    keys.formUnion(try patientRecords.deletedAndMerged(value).map(Self.patientKey))
                }
            }
        }
        return keys
    }

    /// The further references that a search value matches: the relative form of another member's URL, and a Patient's
    /// NHS numbers and merged records.
    func otherForms(of text: String, _ parser: ValueParser, of parameter: Parameter) throws
        -> [ValueTest]
    {
        let elsewhere = otherBases.path(of: text).flatMap(localReference)
        var tests = elsewhere.map { [parser.local($0)] } ?? []
        var target =
            ResourceID.isValid(text)
            ? LocalReference(type: "Patient", id: text) : elsewhere ?? localReference(text)
        if target == nil, let number = patientRecords.number(inURL: text) {
            let registered = LocalReference(type: "Patient", id: number)
            (target, tests) = (registered, [parser.local(registered)])
        }
        if let target, target.type == "Patient", target.version == nil,
            parser.targets.isEmpty || parser.targets.contains("Patient")
        {
            tests.append(try patientRecords.numberTest(parser, [target.id]))
            tests += try mergedTests(parameter, with: target.id)
        }
        return tests
    }

    /// Match the references to the Patients that are merged with this one.
    func mergedTests(_ parameter: Parameter, with id: String) throws -> [ValueTest] {
        guard parameter.followsMerges else { return [] }
        let parser = parser(parameter)
        return try patientRecords.linked(to: id).subtracting([id]).sorted().flatMap {
            [
                parser.local(LocalReference(type: "Patient", id: $0)),
                try patientRecords.numberTest(parser, [$0]),
            ]
        }
    }

    /// As `referenceTest(_:to:)`, and also to the records that are merged with a Patient.
    func referenceTest(_ parameter: Parameter, toRecordsOf target: Resource) throws -> ValueTest {
        try .any(
            of: [referenceTest(parameter, to: target)]
                + (target.key.type == "Patient" ? mergedTests(parameter, with: target.key.id) : []))
    }

    /// The resource's key, and for a Patient those of its merged records.
    func mergedKeys(of resource: Resource) throws -> [Bytes] {
        guard resource.key.type == "Patient" else { return [resource.record.key] }
        return try patientRecords.linked(to: resource.key.id).sorted().map {
            LocalReference(type: "Patient", id: $0).key
        }
    }

    /// Matches every form of a reference to the resource: relative, absolute, canonical and by NHS number.
    func referenceTest(_ parameter: Parameter, to target: Resource) throws -> ValueTest {
        let parser = parser(parameter)
        let local = LocalReference(type: target.key.type, id: target.key.id)
        if target.key.type == "Patient" {
            return .any(
                of: [parser.local(local), try patientRecords.numberTest(parser, [target.key.id])])
        }
        guard let canonical = canonicalTest(parser, to: target) else { return parser.local(local) }
        // If its canonical URL is its address, a link to that with a version must name its version.
        let isAddress: Bool = target.tree["url"]?.string.flatMap(localReference)?.key == local.key
        return .any(of: [isAddress ? parser.relative(local) : parser.local(local), canonical])
    }

    /// nil unless the resource has a canonical URL.
    func canonicalTest(_ parser: ValueParser, to target: Resource) -> ValueTest? {
        guard Self.isCanonical(target.key.type), let url = target.tree["url"]?.string else {
            return nil
        }
        let own: String? = target.tree["version"]?.string
        var test = parser.url(url, version: nil).inexact
        test.matches = {
            guard case .url(url, let version) = $0 else { return false }
            return version == nil || version == own
        }
        return test
    }

    private static let canonicalTypes = Set(
        Schema.r4.resourceTypes.filter(\.isCanonical).map(\.name))

    static func isCanonical(_ type: String) -> Bool { canonicalTypes.contains(type) }

    /// The stored resources of some types that a reference or canonical names.
    ///
    /// - Parameter versioned: follow `/_history/version` to that version instead of the current one.
    func resolve(
        _ value: ElementValue, among types: [String], versioned: Bool, form: Resource.Form = .tree
    ) throws -> [Resource] {
        func patients(numbered number: String) throws -> [Resource] {
            try patientRecords.copies(ofNumber: number).sorted().compactMap {
                try resource(LocalReference(type: "Patient", id: $0).key)
            }
        }
        if let target = localReference(value) {
            guard types.isEmpty || types.contains(target.type) else { return [] }
            if target.type == "Patient", try patientRecords.isBareNumber(target.id) {
                return try patients(numbered: target.id)
            }
            // A canonical URL under this base need not end with the resource's id.
            if case .url(let url, let version) = value, Self.isCanonical(target.type),
                case let named = try canonical(target.type, url: url, version: nil), !named.isEmpty
            {
                return named.filter { version == nil || version == $0.tree["version"]?.string }
            }
            guard versioned, let version = target.version else {
                return try resource(target.key, form: form).map { [$0] } ?? []
            }
            return try Int64(version).flatMap { try resource(target.key, version: Revision($0)) }
                .map { [$0] } ?? []
        }
        if let number = patientRecords.logicalNumber(value) {
            return try types.isEmpty || types.contains("Patient") ? patients(numbered: number) : []
        }
        guard case .url(let url, let version) = value else { return [] }
        return try (types.isEmpty ? ResourceType.all : types).filter(Self.isCanonical).flatMap {
            try canonical($0, url: url, version: version)
        }
    }

    /// The resources with a canonical URL, the most recently written last.
    package func canonical(_ type: String, url: String, version: String?) throws -> [Resource] {
        try findAll(type, [criterion(equal: url, "url", of: type)]).map {
            try $0.resource(in: self)
        }
        .filter { version == nil || version == $0.tree["version"]?.string }
    }

    /// `:below` and `:above` of a reference (R4 "Search", "Searching Hierarchies"), or of a canonical's version.
    func hierarchy(_ parameter: Parameter, _ value: String, isBelow: Bool) throws -> ValueTest {
        let parser = parser(parameter)
        let parts = parser.parts(value)
        if parts.count == 2 { return parser.versions(of: parts[0], parts[1], isBelow: isBelow) }
        let onlyType =
            parameter.targets.count == 1 && ResourceID.isValid(parts[0])
            ? parameter.targets[0] : nil
        guard
            let start = onlyType.map({ LocalReference(type: $0, id: parts[0]) })
                ?? localReference(parts[0])
        else {
            throw parser.invalid("a hierarchy starts at Type/id")
        }
        let isOwn = parameter.type == start.type && parameter.targets.contains(start.type)
        guard
            let link = isOwn
                ? parameter
                : ["partof", "part-of", "parent"].compactMap({
                    Parameter.standard($0, of: start.type)
                }).first
        else { throw parser.invalid("\(start.type) has no hierarchy") }
        if isBelow { try requireIndex(of: link) }
        depend(on: start.type + "/")
        var (members, next) = ([start.id], 0)
        while next < members.count {
            guard members.count <= limits.innerMatchesMax else {
                throw SearchError.tooCostly("the hierarchy is too large")
            }
            let member = LocalReference(type: start.type, id: members[next])
            next += 1
            let related =
                isBelow
                ? try findAll(start.type, [criterion(link, self.parser(link).local(member))])
                    .compactMap { ResourceKey($0.key)?.id }
                : try resource(member.key).map { link.values(in: $0.node) }?.compactMap(
                    localReference
                )
                .filter { $0.type == start.type }.map(\.id) ?? []
            members += related.filter { !members.contains($0) }
        }
        return .any(of: members.map { parser.local(LocalReference(type: start.type, id: $0)) })
    }

    /// Holds while nothing has been written that refers to one of the keys.
    package func referrerGuard(_ keys: [Bytes]) -> DerivedGuard {
        DerivedGuard(
            keyPrefix: [], clauses: [keys.map { .exact(Term.referring(to: $0)) }], since: revision)
    }

    /// Up to `limit` resources of any type that have a relative reference to a key.
    package func referrers(of key: Bytes, limit: Int) throws -> [Hit] {
        try watch(linksTo: key)
        var found = try unindexed(prefix: [], having: clauses(linkingTo: [key])).filter {
            let resource = try $0.stored(in: self)
            return try IndexDefinition.referencedKeys(in: resource.node.json).contains(key)
                && shows(resource, isLatest: isCurrent)
        }
        // Hidden resources must not use up the limit.
        let most = confinement == nil ? limit : limits.foreignMax
        guard
            let foreign = try foreignResources(
                .referrers(key, limit: most), in: holders(linkingTo: key)),
            confinement == nil || foreign.count < most
        else { throw Self.tooManyForeign }
        found += try foreign.filter { try shows($0, isLatest: true) }.map { Hit($0, in: self) }
        guard isIndexed else { return Array(found.prefix(limit)) }
        let cursor = try reader.postings(
            of: Term.referring(to: key), in: positions, descending: false)
        while found.count < limit, let position = try cursor.next() {
            try charge(SearchLimits.entryWork)
            let referrer = Hit(try reader.derivedEntry(at: position), at: position)
            switch reach(ResourceKey(referrer.key)?.type ?? "") {
            case .nothing: break
            case .everything: found.append(referrer)
            case .matching(let criterion):
                if let visible = try hit(at: position, [criterion]) {
                    found.append(visible)
                }
            }
        }
        return Array(found.prefix(limit))
    }
}

extension Parameter {
    /// The links between records of people say what was merged, so they are searched as they are written.
    var followsMerges: Bool {
        !["Patient", "Person", "Linkage"].contains(type)
            && (targets.isEmpty || targets.contains("Patient"))
    }
}
