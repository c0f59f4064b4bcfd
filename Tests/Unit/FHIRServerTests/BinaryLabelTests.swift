import FHIRDatabase
import FHIRServer
import HTTPTypes
import JSON
import Synchronization
import Testing

/// A Binary stays restricted whatever happens to the links of the labelled letter.
@Suite struct BinaryLabelTests {
    private static let restricted: String = "'meta':{'security':[{'code':'R'}]}"

    private static func content(_ url: String) -> String {
        "'subject':{'reference':'Patient/u'},'content':[{'attachment':{'url':'\(url)'}}]"
    }

    private static func letter(_ id: String, _ url: String) -> String {
        "{'resourceType':'DocumentReference','id':'\(id)',\(content(url))}"
    }

    /// Each id names a Binary, and a restricted letter that links to it.
    private func withLetters(
        _ ids: [String], _ partitions: Int?, checksReferences: Bool = false,
        _ test: @Sendable (FHIRClient, TestGatekeeper) async throws -> Void
    ) async throws {
        let lines: [String] = ids.map {
            "Binary/\($0) 'contentType':'text/plain'\nDocumentReference/\($0) \(Self.content("Binary/" + $0)),\(Self.restricted)"
        }
        try await TestPartitions.$count.withValue(partitions) {
            try await withAccess(
                storing: ["Patient/u"] + lines, { $0.checksReferences = checksReferences }
            ) { admin, gatekeeper in
                gatekeeper.state.withLock { $0.policy = .enforced }
                try await test(admin, gatekeeper)
            }
        }
    }

    @Test(arguments: [nil, 4]) func oneLabelAmongManyLinksCounts(partitions: Int?) async throws {
        try await withLetters(["other"], partitions) { admin, _ in
            try await admin.store("Binary/logo 'contentType':'image/png'")
            for number in 0..<130 {
                try await admin.store(
                    "DocumentReference/n\(number) 'subject':{'reference':'Patient/p\(number)'},'content':[{'attachment':{'url':'Binary/logo'}}]"
                )
            }
            try await admin.store(
                "Provenance/p 'target':[{'reference':'Binary/logo'}],\(Self.restricted)")
            let user: FHIRClient = admin.with("user/*.rs")
            let referrers: [String] = [
                "DocumentReference/r \(Self.content("Binary/logo"))",
                "Media/r 'subject':{'reference':'Patient/p1'},'content':{'url':'https://old.example/fhir/Binary/logo'}",
                "Task/r 'for':{'reference':'Patient/p2'},'focus':{'reference':'Binary/logo'}",
            ]
            for (line, code) in zip(referrers, ["R", "V", "R"]) {
                try await admin.store("\(line),'meta':{'security':[{'code':'\(code)'}]}")
                try await user.expect("403 GET Binary/logo")
                #expect(try await user.ids("Binary") == "")
                try await admin.expect(
                    "200 PATCH \(line.prefix { $0 != " " }) [{'op':'replace','path':'/meta/security/0/code','value':'N'}]"
                )
                try await user.expect("200 GET Binary/logo")
                #expect(try await user.ids("Binary") == "logo")
            }
        }
    }

    @Test(arguments: [nil, 4], [false, true])
    func theLabelOutlastsTheLink(partitions: Int?, checksReferences: Bool) async throws {
        let ids: [String] = ["a", "b", "c", "d", "e", "f", "g", "h"]
        try await withLetters(ids, partitions, checksReferences: checksReferences) { admin, _ in
            let user: FHIRClient = admin.with("user/*.cruds")
            let writes: [(FHIRClient, String)] = [
                (admin, "204 DELETE DocumentReference/a"),
                (admin.with("system/DocumentReference.d"), "204 DELETE DocumentReference/b"),
                (admin, "204 DELETE DocumentReference?_id=c"),
                (admin, "200 PUT DocumentReference/d \(Self.letter("d", "urn:x"))"),
                (
                    admin.with("user/*.cruds spine/restricted"),
                    "200 PATCH DocumentReference/e [{'op':'remove','path':'/content'}]"
                ),
                (admin, "200 POST / \(bundleText("transaction", "DELETE DocumentReference/f"))"),
                (admin, "200 POST / \(bundleText("batch", "DELETE DocumentReference/g"))"),
                (admin.with("spine/expunge"), "200 POST DocumentReference/h/$expunge"),
            ]
            for (id, (writer, line)) in zip(ids, writes) {
                let before: String? = try await admin.get("Binary/\(id)").etag
                try await writer.expect(line)
                try await user.expect("403 GET Binary/\(id)\n403 DELETE Binary/\(id)")
                #expect(try await admin.get("Binary/\(id)").etag == before)
            }
            #expect(try await user.ids("Binary") == "")
            #expect(try await user.ids("Basic") == "")
            let keepers: [String] = try await admin.get("Basic?code=kept-label").found
            #expect(keepers.count == ids.count)
            for keeper in keepers {
                try await user.expect("403 DELETE \(keeper)")
                try await admin.expect("204 DELETE \(keeper)")
            }
            #expect(try await user.get("Binary").found.count == ids.count)
            #expect(try await admin.ids("Basic") == "")
        }
    }

    @Test(arguments: [nil, 4]) func aDeletedBinaryKeepsItsHistoryRestricted(partitions: Int?)
        async throws
    {
        try await withLetters(["a", "b"], partitions, checksReferences: true) { admin, _ in
            var versions: [String] = []
            for id in ["a", "b"] {
                let body: JSONValue = try await admin.get("Binary/\(id)").body
                let version: String = try #require(body["meta"]?["versionId"]?.string)
                versions.append("Binary/\(id)/_history/\(version)")
            }
            try await admin.expect(
                """
                200 POST / \(bundleText("transaction", "DELETE DocumentReference/a", "DELETE Binary/a"))
                204 DELETE Binary/b
                """)
            let reply: FHIRReply = try await admin.run("DELETE DocumentReference/b")
            #expect(reply.headers[.init("Warning")!]?.contains("keeps the label") == true)
            for path in versions {
                try await admin.expect("200 GET \(path)")
                try await admin.with("user/*.rs").expect("403 GET \(path)")
            }
        }
    }

    @Test(arguments: [nil, 4]) func erasingASecurityContextKeepsItsLabel(partitions: Int?)
        async throws
    {
        try await withLetters([], partitions) { admin, _ in
            try await admin.store(
                """
                DocumentReference/l \(Self.content("Binary/linked")),\(Self.restricted)
                Binary/linked 'securityContext':{'reference':'DocumentReference/l'}
                Binary/unlinked 'securityContext':{'reference':'DocumentReference/l'}
                """)
            try await admin.expect("204 DELETE DocumentReference/l")
            #expect(try await admin.ids("Basic") == "")
            try await admin.with("spine/expunge").expect("200 POST DocumentReference/l/$expunge")
            try await admin.with("user/*.rs").expect(
                "403 GET Binary/linked\n403 GET Binary/unlinked")
        }
    }

    @Test(arguments: [nil, 4]) func otherWritesCreateNothing(partitions: Int?) async throws {
        try await withLetters(["a", "b", "c"], partitions) { admin, gatekeeper in
            try await admin.store(
                """
                Binary/open 'contentType':'text/plain'
                DocumentReference/open \(Self.content("Binary/open"))
                DocumentReference/far \(Self.content("https://other.example/fhir/Binary/far")),\(Self.restricted)
                """)
            try await admin.expect(
                """
                204 DELETE DocumentReference/open
                204 DELETE DocumentReference/far
                204 DELETE DocumentReference/missing
                200 PATCH DocumentReference/a [{'op':'add','path':'/status','value':'superseded'}]
                412 DELETE DocumentReference/a If-Match:"1"
                200 PATCH DocumentReference/b [{'op':'remove','path':'/meta/security'}]
                204 DELETE DocumentReference/b
                """)
            try await admin.with("user/*.rs").expect(
                "200 GET Binary/open\n403 GET Binary/a\n200 GET Binary/b")
            gatekeeper.state.withLock { $0.policy = .counting }
            try await admin.expect("204 DELETE DocumentReference/c")
            #expect(try await admin.ids("Basic") == "")
        }
    }
}
