import FHIRDatabase
import FHIRServer
import JSON
import Primitives
import RecordModel
import Testing

/// Plain and partitioned bases share their pager, so neither is its oracle. A list of the writes is.
@Suite struct PagingModelTests {
    /// It knows nothing of the server's code.
    private struct Model {
        struct Version {
            var id: String
            /// Different in each version. nil for a deletion.
            var value: Int?
            var isFinal = false

            var name: String { "\(id)=\(value.map(String.init) ?? "deleted")" }
        }

        var versions: [Version] = []
        var generator = SeededGenerator(seed: 1)

        /// In the order of their last writes.
        var live: [Version] {
            versions.indices.filter { index in
                versions[index].value != nil
                    && !versions[(index + 1)...].contains { $0.id == versions[index].id }
            }.map { versions[$0] }
        }

        mutating func below(_ end: Int) -> Int { Int(generator.next() % UInt64(end)) }

        mutating func write(to fhir: FHIRClient) async throws {
            let number: Int = below(14)
            let id = "o\(number)"
            if below(6) == 0, live.contains(where: { $0.id == id }) {
                try #require(try await fhir.delete("Observation/\(id)").status / 100 == 2)
                return versions.append(Version(id: id))
            }
            let (value, isFinal) = (below(100) * 1_000 + versions.count, below(3) > 0)
            try await fhir.store(
                "Observation/\(id) 'status':'\(isFinal ? "final" : "amended")','code':{'text':'x'},"
                    + "'subject':{'reference':'Patient/p\(number % 5)'},'valueQuantity':{'value':\(value)}"
            )
            versions.append(Version(id: id, value: value, isFinal: isFinal))
        }

        /// A write and a change of the cluster level, as may happen between two pages.
        mutating func disturb(_ fhir: FHIRClient) async throws {
            try await write(to: fhir)
            fhir.setClusterLevel(below(2) == 0 ? .five : .six)
        }
    }

    private static func name(of resource: JSONValue) -> String {
        let value: [UInt8] = resource["valueQuantity"]?["value"]?.serialized() ?? []
        return "\(resource["id"]?.string ?? "?")=\(String(decoding: value, as: UTF8.self))"
    }

    private static func names(on page: FHIRReply) -> [String] {
        page.entries.map { entry in
            entry["resource"].map(name(of:))
                ?? "\(entry["request"]?["url"]?.string?.split(separator: "/").last ?? "?")=deleted"
        }
    }

    private func withModel(
        _ partitions: Int?, _ test: @Sendable (FHIRClient, inout Model) async throws -> Void
    ) async throws {
        try await TestPartitions.$count.withValue(partitions) {
            try await withIndexedFHIR({ $0.limits.exportChunkWorkMax = 40 }) { fhir in
                var model = Model()
                try await fhir.store((0..<5).map { "Patient/p\($0)" }.joined(separator: "\n"))
                for _ in 0..<30 { try await model.write(to: fhir) }
                try await test(fhir, &model)
            }
        }
    }

    @Test(arguments: [nil, 1, 3]) func searches(partitions: Int?) async throws {
        try await withModel(partitions) { fhir, model in
            let orders: [(String, @Sendable ([Model.Version]) -> [Model.Version])] = [
                ("_sort=_lastUpdated", { $0 }), ("_sort=-_lastUpdated", { $0.reversed() }),
                ("_sort=value-quantity", { $0.sorted { $0.value ?? 0 < $1.value ?? 0 } }),
            ]
            for ((sort, order), offset) in zip(orders + orders, [0, 2, 0, 3, 0, 1]) {
                let all: [String] = order(model.live.filter(\.isFinal)).map(\.name)
                var next: String? =
                    "Observation?status=final&\(sort)&_count=3&_offset=\(offset)&_total=accurate"
                var start: Int = offset
                while let link = next {
                    let page = try await fhir.get(link)
                    try #require(page.status == 200, "\(page.issue)")
                    #expect(
                        Self.names(on: page) == Array(all.dropFirst(start).prefix(3)), "\(link)")
                    #expect(page.body["total"] == .number("\(all.count)"))
                    try await model.disturb(fhir)
                    if start > 0 {
                        let previous = try await fhir.get(try #require(page.link("previous")))
                        #expect(Self.names(on: previous) == Array(all.prefix(start).suffix(3)))
                    }
                    (next, start) = (page.link("next"), start + 3)
                    #expect((next == nil) == (start >= all.count))
                }
            }
        }
    }

    @Test(arguments: [nil, 1, 3]) func histories(partitions: Int?) async throws {
        try await withModel(partitions) { fhir, model in
            let busiest: String = try #require(
                Dictionary(grouping: model.versions, by: \.id).max {
                    ($0.value.count, $0.key) < ($1.value.count, $1.key)
                }?.key)
            for (id, count) in [(nil, 4), (busiest, 1), (busiest, 2)] {
                let all: [String] = model.versions.filter { $0.id == id ?? $0.id }.reversed().map(
                    \.name)
                let path = "Observation\(id.map { "/" + $0 } ?? "")/_history?_count="
                #expect(try await fhir.get(path + "0").body["total"] == .number("\(all.count)"))
                var (seen, next): ([String], String?) = ([], path + "\(count)")
                while let link = next {
                    let page = try await fhir.get(link)
                    try #require(page.status == 200, "\(page.issue)")
                    #expect(Self.names(on: page) == Array(all.dropFirst(seen.count).prefix(count)))
                    seen += Self.names(on: page)
                    next = page.link("next")
                    try await model.disturb(fhir)
                }
                #expect(seen == all)
            }
        }
    }

    @Test(arguments: [nil, 1, 3]) func conditions(partitions: Int?) async throws {
        try await withModel(partitions) { fhir, model in
            var counts: Set<Int> = []
            for patient in (0..<5).flatMap({ [$0, $0] }) {
                let isFinal: Bool = model.below(2) == 0
                let matches: [Model.Version] = model.live.filter {
                    Int($0.id.dropFirst()).map { $0 % 5 } == patient && $0.isFinal == isFinal
                }
                let reply = try await fhir.delete(
                    "Observation?subject=Patient/p\(patient)&status=\(isFinal ? "final" : "amended")"
                )
                #expect(matches.count > 1 ? reply.status == 412 : reply.status / 100 == 2)
                if matches.count == 1 { model.versions.append(.init(id: matches[0].id)) }
                counts.insert(min(2, matches.count))
                #expect(
                    Self.names(on: try await fhir.get("Observation?_sort=_lastUpdated"))
                        == model.live.map(\.name))
            }
            #expect(counts == [0, 1, 2])
        }
    }

    @Test(arguments: [nil, 1, 3]) func exports(partitions: Int?) async throws {
        try await withModel(partitions) { fhir, model in
            let all: [String] = model.live.map(\.name).sorted()
            let url: String = try await fhir.fileURLs(fhir.kickOff("$export?_type=Observation"))[0]
            var (seen, after, cuts): ([String], String?, Int) = ([], "", 0)
            while let rest = after, cuts < 100 {
                let lines = try await fhir.download(url + rest, prefer: "checkpoints")
                seen += lines.prefix { $0["checkpoint"] == nil }.map(Self.name(of:))
                after = lines.compactMap { $0["checkpoint"]?.string }.first.map { "&_after=" + $0 }
                cuts += 1
                try await model.disturb(fhir)
            }
            #expect(seen.sorted() == all)
            #expect(cuts > 3)
        }
    }

    @Test(arguments: [nil, 3]) func aLinkMayGainAnIgnoredParameter(partitions: Int?) async throws {
        try await withModel(partitions) { fhir, model in
            let first = try await fhir.get("Observation?_sort=_lastUpdated&_count=2")
            let link: String = try #require(first.link("next"))
            let page = try await fhir.get(link + "&shoe=9", ["Prefer": "handling=lenient"])
            #expect(Array(Self.names(on: page).prefix(2)) == model.live[2..<4].map(\.name))
            #expect(try await fhir.get(link + "&status=final").status == 400)
        }
    }
}
