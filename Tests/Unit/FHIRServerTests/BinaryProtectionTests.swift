import FHIRDatabase
import FHIRSearch
import FHIRServer
import HTTPTypes
import JSON
import RecordModel
import RecordStore
import Synchronization
import Testing

/// Who may read a Binary, whatever happens to the resources that link to it.
@Suite struct BinaryProtectionTests {
    private static let restricted: String = "'meta':{'security':[{'code':'R'}]}"

    private static func content(_ url: String) -> String {
        "'subject':{'reference':'Patient/u'},'content':[{'attachment':{'url':'\(url)'}}]"
    }

    private static func letter(_ id: String, _ url: String) -> String {
        "{'resourceType':'DocumentReference','id':'\(id)',\(content(url))}"
    }

    private static func binary(_ id: String, _ more: String = "") -> String {
        "{'resourceType':'Binary','id':'\(id)','contentType':'text/plain'\(more)}"
    }

    private static let filed: String = "'securityContext':{'reference':'Patient/u'}"

    enum Stage: CaseIterable { case levelFive, unmigrated, migrated }

    /// Each id names a Binary of Patient/u, and a restricted letter that links to it. They are stored at level 5 unless
    /// the stage is `migrated`.
    private func withLetters(
        _ ids: [String], _ partitions: Int?, _ stage: Stage = .migrated,
        _ test: @Sendable (FHIRClient, TestGatekeeper) async throws -> Void
    ) async throws {
        try await TestPartitions.$count.withValue(partitions) {
            try await withAccess(storing: ["Patient/u\nOrganization/o"]) { admin, gatekeeper in
                gatekeeper.state.withLock { ($0.policy, $0.audits) = (.enforced, true) }
                if stage == .migrated {
                    try await admin.store("Binary/first")
                    #expect(try await admin.migrateBinaries())
                } else {
                    admin.setLevel(.five)
                }
                for id in ids {
                    try await admin.store(
                        "Binary/\(id) \(Self.filed)\nDocumentReference/\(id) \(Self.content("Binary/" + id)),\(Self.restricted)"
                    )
                }
                if stage == .unmigrated { admin.setLevel(.six) }
                try await test(admin, gatekeeper)
            }
        }
    }

    @Test(arguments: [nil, 4], Stage.allCases)
    func everyFormOfLinkGivesTheLabel(partitions: Int?, stage: Stage) async throws {
        try await withLetters([], partitions, stage) { admin, _ in
            let linkers: [String] = [
                "DocumentReference/l0 \(Self.content("Binary/b0#page=2"))",
                "DocumentReference/l1 \(Self.content("Binary/b1/_history/9?_format=json"))",
                "Media/l2 'content':{'url':'https://old.example/fhir/Binary/b2#t=3'}",
                "Task/l3 'focus':{'reference':'Binary/b3'}",
                "Task/l4 'input':[{'valueUrl':'/fhir/Binary/b4'}]",
                #"Task/l5 'text':{'div':'<div><img src=\'Binary/b5\'/></div>'}"#,
                "Bundle/l6 'entry':[{'resource':\(Self.letter("inner", "Binary/b6"))}]",
            ]
            let user: FHIRClient = admin.with("user/*.rs")
            for (number, linker) in linkers.enumerated() {
                try await admin.store("Binary/b\(number) \(Self.filed)")
                try await user.expect("200 GET Binary/b\(number)")
                try await admin.store("\(linker),\(Self.restricted)")
                try await user.expect("403 GET Binary/b\(number)")
                try await admin.with("system/*.rs").expect("200 GET Binary/b\(number)")
            }
            try await admin.store(
                """
                DocumentReference/early \(Self.content("Binary/late#page=1")),\(Self.restricted)
                Binary/late \(Self.filed)
                Binary/logo 'securityContext':{'reference':'Organization/o'}
                DocumentReference/logo \(Self.content("Binary/logo")),\(Self.restricted)
                Binary/mentioned \(Self.filed)
                Provenance/p 'target':[{'reference':'Binary/mentioned'}],\(Self.restricted)
                """)
            #expect(try await Set(user.get("Binary").found) == ["Binary/logo", "Binary/mentioned"])
            #expect(try await admin.ids("Basic").isEmpty == (stage != .levelFive))
        }
    }

    @Test(arguments: [nil, 4], [Stage.levelFive, .migrated])
    func everySpellingOfALinkGivesTheLabel(partitions: Int?, stage: Stage) async throws {
        let urls: [String] = [
            "Binary/%62@", "%42inary/b@", "Bin%61ry/b@", "Binary%2Fb@", "Binary//b@", "Binary/./b@",
            "Binary/x/../b@", "Binary/b@/x/%2e%2E", "Binary/b@/.", "Binary/b@/_history",
            "Binary/b@/%5Fhistory/1", "Binary/b@/%24meta/", "HTTP://LOCALHOST/fhir/Binary/%62@",
            "Binary/b@#" + String(repeating: "a", count: 17_000),
        ]
        let linkers: [String] =
            urls.map { "DocumentReference/l@ \(Self.content($0))" } + [
                #"Task/l@ 'text':{'div':'<div><img src=\'&#66;inary/&#x62;@\'/></div>'}"#,
                #"Task/l@ 'text':{'div':'<div><img src=\' Binary\\b@ \'/></div>'}"#,
            ]
        try await withLetters([], partitions, stage) { admin, gatekeeper in
            let user: FHIRClient = admin.with("user/*.rs")
            for (number, linker) in linkers.enumerated() {
                // Without the policy no keeper is written, so the migration has to find the link.
                gatekeeper.state.withLock { $0.policy = .off }
                try await admin.store("Binary/b\(number) \(Self.filed)")
                try await admin.store(
                    "\(linker.replacing("@", with: "\(number)")),\(Self.restricted)")
            }
            gatekeeper.state.withLock { $0.policy = .enforced }
            admin.setLevel(.six)
            #expect(try await admin.migrateBinaries() == (stage == .levelFive))
            #expect(try await user.ids("Binary") == "")
        }
    }

    @Test(arguments: [nil, 4]) func beforeTheMigrationOneLabelAmongManyLinksCounts(partitions: Int?)
        async throws
    {
        try await withLetters([], partitions, .levelFive) { admin, _ in
            try await admin.store("Binary/logo")
            for number in 0..<110 {
                try await admin.store(
                    "Media/n\(number) 'subject':{'reference':'Patient/p\(number)'},'content':{'url':'Binary/logo'}"
                )
            }
            try await admin.with("user/*.rs").expect("200 GET Binary/logo")
            try await admin.store("Task/r 'focus':{'reference':'Binary/logo'},\(Self.restricted)")
            try await admin.with("user/*.rs").expect("403 GET Binary/logo")
        }
    }

    @Test(arguments: [nil, 4], Stage.allCases)
    func theLabelOutlastsTheLink(partitions: Int?, stage: Stage) async throws {
        let ids: [String] = ["a", "b", "c", "d", "e", "f", "g", "h"]
        try await withLetters(ids, partitions, stage) { admin, gatekeeper in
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
                (
                    admin.with("spine/expunge", actor: "eraser"),
                    "200 POST DocumentReference/h/$expunge"
                ),
            ]
            for (id, (writer, line)) in zip(ids, writes) {
                let before: String? = try await admin.get("Binary/\(id)").etag
                try await writer.expect(line)
                try await user.expect("403 GET Binary/\(id)\n403 DELETE Binary/\(id)")
                #expect(try await admin.get("Binary/\(id)").etag == before)
            }
            let keepers: Int = try await admin.get("Basic?code=kept-label").found.count
            #expect(keepers == (stage == .levelFive ? ids.count : 0))
            if stage == .levelFive { try await admin.expect("409 POST Binary/a/$unprotect") }
            admin.setLevel(.six)
            if stage != .migrated { try await admin.expect("503 POST Binary/a/$unprotect") }
            #expect(try await admin.migrateBinaries() == (stage != .migrated))
            #expect(try await admin.ids("Basic") == "")
            #expect(try await user.ids("Binary") == "")
            for scopes in ["user/*.cruds spine/restricted", "user/*.cruds spine/override"] {
                try await admin.with(scopes).expect("403 POST Binary/a/$unprotect")
            }
            try await admin.expect("404 POST Binary/none/$unprotect")
            gatekeeper.state.withLock { ($0.audits, $0.events) = (false, []) }
            try await admin.expect("200 POST Binary/a/$unprotect")
            #expect(gatekeeper.takeEvents() == ["write $unprotect 200 Binary/a @u"])
            #expect(try await user.ids("Binary") == "a")
        }
    }

    @Test(arguments: [nil, 4]) func theLabelOutlastsOtherWritesAndCoversOldVersions(
        partitions: Int?
    )
        async throws
    {
        try await withLetters(["a", "b", "c"], partitions) { admin, _ in
            let version: String = try #require(
                try await admin.get("Binary/b").body["meta"]?["versionId"]?.string)
            try await admin.store(
                """
                DocumentReference/l \(Self.content("urn:x"))
                Binary/context 'securityContext':{'reference':'DocumentReference/l'}
                """)
            let user: FHIRClient = admin.with("user/*.rs")
            try await user.expect("200 GET Binary/context")
            try await admin.store("DocumentReference/l \(Self.content("urn:x")),\(Self.restricted)")
            try await admin.expect(
                """
                200 PATCH DocumentReference/l [{'op':'remove','path':'/meta/security'}]
                200 PATCH DocumentReference/a [{'op':'remove','path':'/meta/security'}]
                412 DELETE DocumentReference/b If-Match:"1"
                200 POST / \(bundleText("transaction", "DELETE DocumentReference/b", "DELETE Binary/b"))
                200 GET Binary/b/_history/\(version)
                200 PUT Binary/c \(Self.binary("c", ",'securityContext':{'reference':'Organization/o'}"))
                """)
            for path in ["context", "a", "b/_history/\(version)", "c"] {
                try await user.expect("403 GET Binary/\(path)")
            }
        }
    }

    @Test(arguments: [nil, 4]) func theMigrationFindsWhatTheIndexLacks(partitions: Int?)
        async throws
    {
        try await withLetters(["freed"], partitions, .levelFive) { admin, gatekeeper in
            // Without the policy no keeper is written.
            gatekeeper.state.withLock { $0.policy = .off }
            try await admin.store(
                """
                Binary/page \(Self.filed)
                Binary/gone \(Self.filed)
                Binary/open
                Binary/former
                Binary/orphan
                DocumentReference/page \(Self.content("Binary/page#page=2")),\(Self.restricted)
                DocumentReference/gone \(Self.content("Binary/gone")),\(Self.restricted)
                DocumentReference/open \(Self.content("Binary/former"))
                DocumentReference/open \(Self.content("Binary/open#page=2"))
                """)
            try await admin.expect(
                """
                204 DELETE DocumentReference/gone
                200 PATCH DocumentReference/freed [{'op':'remove','path':'/meta/security'}]
                """)
            gatekeeper.state.withLock { $0.policy = .enforced }
            admin.setLevel(.six)
            #expect(try await admin.migrateBinaries())
            let found: [String] = try await admin.with("user/*.rs").get("Binary").found
            #expect(Set(found) == ["Binary/open", "Binary/former", "Binary/freed"])
        }
    }

    @Test(arguments: [nil, 4], Stage.allCases)
    func anUnownedBinaryIsItsAuthors(partitions: Int?, stage: Stage) async throws {
        try await withLetters([], partitions, stage) { admin, _ in
            let author: FHIRClient = admin.with("user/*.cruds", actor: "author")
            try await author.store(
                "Binary/x\nBinary/y 'securityContext':{'reference':'DocumentReference/y'}")
            try await admin.store("Provenance/p 'target':[{'reference':'Binary/x'}]")
            try await admin.expect("200 GET Binary/x")
            try await admin.with("user/*.rs spine/override").expect("200 GET Binary/x")
            #expect(try await author.ids("Binary?_id=x") == "x")
            for scopes in [
                "user/*.cruds", "user/*.cruds spine/restricted",
                "system/Binary.cruds system/DocumentReference.cruds system/Provenance.s",
            ] {
                let stranger: FHIRClient = admin.with(scopes)
                try await stranger.expect(
                    """
                    403 GET Binary/x
                    403 GET Binary/y
                    403 DELETE Binary/x
                    403 PUT Binary/x \(Self.binary("x", "," + Self.filed))
                    403 PUT DocumentReference/s \(Self.letter("s", "Binary/x#page=1"))
                    403 PUT DocumentReference/s \(Self.letter("s", "https://other.example/Binary/x"))
                    """)
                #expect(try await stranger.ids("Binary") == "")
                #expect(try await stranger.ids("Binary/_history") == "")
                #expect(try await stranger.ids("Provenance?_include=Provenance:target") == "p")
            }
            let (other, app) = (
                admin.with("user/*.cruds"), admin.with("patient/*.cruds", patient: "u")
            )
            try await app.expect(
                """
                404 GET Binary/x
                422 POST DocumentReference \(Self.letter("s", "Binary/x?a"))
                """)
            try await author.store("DocumentReference/x \(Self.content("Binary/x"))")
            try await (stage == .levelFive ? other : author).store(
                "DocumentReference/y \(Self.content("Binary/y"))")
            for reader in [other, app] {
                try await reader.expect("200 GET Binary/x\n200 GET Binary/y")
            }
        }
    }

    @Test(arguments: [nil, 4], [Stage.unmigrated, .migrated])
    func anEarlyLinkOwnsOnlyItsWritersBinary(partitions: Int?, stage: Stage) async throws {
        try await withLetters([], partitions, stage) { admin, _ in
            let author: FHIRClient = admin.with("user/*.cruds", actor: "author")
            let other: FHIRClient = admin.with("user/*.cruds")
            try await other.store("DocumentReference/guess \(Self.content("Binary/guess"))")
            try await author.store("DocumentReference/own \(Self.content("Binary/own"))")
            try await admin.store("DocumentReference/given \(Self.content("Binary/given"))")
            try await author.store("Binary/guess\nBinary/own\nBinary/given")
            try await admin.expect(
                "200 PATCH DocumentReference/guess [{'op':'add','path':'/status','value':'current'}]"
            )
            try await admin.store("Binary/own 'contentType':'text/html'")
            _ = try await admin.migrateBinaries()
            try await other.expect("403 GET Binary/guess\n200 GET Binary/own\n200 GET Binary/given")
        }
    }

    private static func letter(_ id: String, _ url: String, of patient: String) -> String {
        "DocumentReference/\(id) \(letter(id, url).replacing("Patient/u", with: "Patient/" + patient))"
    }

    @Test(arguments: [nil, 4], Stage.allCases)
    func aLinkSharesOnlyWhatItsWriterCanRead(partitions: Int?, stage: Stage) async throws {
        try await withLetters([], partitions, stage) { admin, _ in
            let author: FHIRClient = admin.with("user/*.cruds", actor: "author")
            let (other, filer) = (
                admin.with("user/*.cruds"), admin.with("system/DocumentReference.cu")
            )
            let app: FHIRClient = admin.with("patient/*.cruds", patient: "x")
            try await admin.store("Patient/x\nBinary/photo")
            try await admin.store("Patient/v 'photo':[{'url':'Binary/photo'}],\(Self.restricted)")
            try await author.store(
                """
                Binary/r
                Binary/own \(Self.restricted)
                Binary/open
                DocumentReference/r \(Self.content("Binary/r")),\(Self.restricted)
                DocumentReference/own \(Self.content("Binary/own"))
                DocumentReference/open \(Self.content("Binary/open"))
                """)
            for writer in [other, author, filer] {
                try await writer.expect(
                    """
                    403 PUT \(Self.letter("s", "Binary/r", of: "x"))
                    403 PUT \(Self.letter("s", "./Binary/%72#page=2", of: "x"))
                    403 PUT \(Self.letter("s", "Binary/own", of: "x"))
                    403 PUT \(Self.letter("s", "Binary/photo", of: "x"))
                    """)
            }
            // Its own patient has it already, but the letter cannot take it to another.
            try await other.expect(
                """
                201 PUT \(Self.letter("same", "Binary/r", of: "u"))
                200 PUT \(Self.letter("same", "Binary/r", of: "u"))
                403 PUT \(Self.letter("same", "Binary/r", of: "x"))
                """)
            try await filer.expect(
                """
                201 PUT \(Self.letter("filed", "Binary/open", of: "u"))
                403 PUT \(Self.letter("s", "Binary/open", of: "x"))
                """)
            for url in ["Binary/open", "/fhir/Binary/open", "./Binary/%6Fpen#page=2"] {
                let letter: String = Self.letter("s", url).replacing("Patient/u", with: "Patient/x")
                try await app.expect("422 POST DocumentReference \(letter)")
            }
            #expect(try await app.ids("Binary") == "")
            try await other.expect("201 PUT \(Self.letter("s", "Binary/open", of: "x"))")
            try await admin.with("user/*.cruds spine/restricted").expect(
                "201 PUT \(Self.letter("t", "Binary/r", of: "x"))")
            try await app.expect("200 GET Binary/open\n200 GET Binary/r")
        }
    }

    private static func context(_ reference: String) -> String {
        ",'securityContext':{'reference':'\(reference)'}"
    }

    @Test(arguments: [nil, 4]) func anOverwriteSharesNoEarlierVersion(partitions: Int?) async throws
    {
        try await withLetters([], partitions) { admin, _ in
            let author: FHIRClient = admin.with("user/*.cruds", actor: "author")
            let filer: FHIRClient = admin.with(
                "system/DocumentReference.cu system/Binary.cud", actor: "filer")
            try await admin.store("Patient/x")
            try await author.store(
                "Binary/a\nDocumentReference/a \(Self.content("Binary/a"))\nBinary/b \(Self.filed)")
            let (overwrite, link): (String, String) = (
                "PUT Binary/a \(Self.binary("a"))", "PUT \(Self.letter("s", "Binary/a", of: "x"))"
            )
            try await filer.expect(
                """
                403 POST / \(bundleText("transaction", overwrite, link))
                403 PUT Binary/a \(Self.binary("a", Self.context("Patient/x")))
                204 DELETE Binary/a
                403 \(link)
                201 \(overwrite)
                200 \(overwrite)
                403 \(link)
                403 PUT Binary/a \(Self.binary("a", Self.context("Patient/x")))
                201 PUT \(Self.letter("same", "Binary/a", of: "u"))
                201 PUT \(Self.letter("t", "Binary/b", of: "x"))
                201 PUT Binary/own \(Self.binary("own"))
                200 PUT Binary/own \(Self.binary("own", "," + Self.filed))
                """)
            let removal: String = "PATCH Binary/b [{'op':'remove','path':'/securityContext'}]"
            try await author.expect("403 \(removal)")
            #expect(try await admin.with("patient/*.rs", patient: "x").ids("Binary") == "")
            try await admin.expect("200 \(removal)")
        }
    }

    @Test(arguments: [nil, 4]) func aStrangerCannotSupplyAnAbsentContext(partitions: Int?)
        async throws
    {
        try await withLetters([], partitions) { admin, _ in
            let author: FHIRClient = admin.with("user/*.cruds", actor: "author")
            let (other, own, stranger) = (
                admin.with("user/*.cruds"), admin.with("patient/*.rs", patient: "u"),
                admin.with("patient/*.rs", patient: "x")
            )
            try await admin.store("Patient/x\nDocumentReference/erased \(Self.content("urn:x"))")
            for id in ["taken", "own", "given", "erased"] {
                try await author.expect(
                    "201 PUT Binary/\(id) \(Self.binary(id, Self.context("DocumentReference/" + id)))"
                )
            }
            func intrude(_ id: String) async throws {
                try await other.expect(
                    """
                    403 PUT \(Self.letter(id, "Binary/" + id, of: "x"))
                    201 PUT \(Self.letter(id, "urn:x", of: "x"))
                    403 PUT \(Self.letter(id, "Binary/" + id, of: "x"))
                    403 GET Binary/\(id)
                    """)
                #expect(try await stranger.ids("Binary") == "")
            }
            try await intrude("taken")
            try await author.expect("201 PUT \(Self.letter("own", "urn:x", of: "u"))")
            try await other.expect("200 PUT \(Self.letter("own", "urn:y", of: "u"))")
            try await admin.expect(
                """
                201 PUT \(Self.letter("given", "Binary/given", of: "u"))
                200 PUT \(Self.letter("taken", "urn:x", of: "u"))
                """)
            try await own.expect("200 GET Binary/own\n200 GET Binary/given\n403 GET Binary/taken")
            try await author.expect("200 PUT Binary/taken \(Self.binary("taken"))")
            try await own.expect("200 GET Binary/taken")
            try await admin.with("spine/expunge", actor: "eraser").expect(
                "200 POST DocumentReference/erased/$expunge")
            try await intrude("erased")
        }
    }

    @Test(arguments: [nil, 4]) func anEarlyLinkGivesNoOtherPatientTheBinary(partitions: Int?)
        async throws
    {
        try await withLetters([], partitions) { admin, _ in
            let author: FHIRClient = admin.with("user/*.cruds", actor: "author")
            let other: FHIRClient = admin.with("user/*.cruds")
            try await admin.store("Patient/x")
            try await author.store(
                "DocumentReference/c \(Self.content("Binary/c")),\(Self.restricted)")
            try await other.expect(
                """
                201 PUT \(Self.letter("xa", "Binary/a", of: "x"))
                201 PUT \(Self.letter("xb", "Binary/b", of: "x"))
                403 PUT \(Self.letter("xc", "Binary/c", of: "x"))
                """)
            try await author.expect(
                """
                201 PUT Binary/a \(Self.binary("a"))
                409 PUT \(Self.letter("a", "Binary/a", of: "u"))
                201 PUT \(Self.letter("b", "Binary/b", of: "u"))
                409 PUT Binary/b \(Self.binary("b"))
                201 PUT Binary/b \(Self.binary("b", "," + Self.filed))
                201 PUT Binary/c \(Self.binary("c"))
                """)
            #expect(try await admin.with("patient/*.rs", patient: "x").ids("Binary") == "")
        }
    }

    @Test(arguments: [nil, 4]) func everyLocalAttachmentURLPutsTheBinaryInTheRecord(
        partitions: Int?
    )
        async throws
    {
        try await withLetters([], partitions) { admin, _ in
            let urls: [String: String] = [
                "a": "/fhir/Binary/a", "b": "./Binary/b", "c": "Binary/c#page=2",
                "d": "Binary/%64?_format=json", "e": "/fhir-other/Binary/e",
                "f": "https://other.example/fhir/Binary/f#page=2",
            ]
            try await admin.store("Patient/x")
            for (id, url) in urls.sorted(by: { $0.key < $1.key }) {
                try await admin.with("user/*.cruds").store(
                    "Binary/\(id)\nDocumentReference/\(id) \(Self.content(url))")
            }
            func expect(_ ids: String, of patient: String) async throws {
                let app: FHIRClient = admin.with("patient/*.rs", patient: patient)
                for id in urls.keys {
                    try await app.expect("\(ids.contains(id) ? 200 : 404) GET Binary/\(id)")
                }
                let everything: [String] = try await admin.get("Patient/\(patient)/$everything")
                    .found.filter { $0.hasPrefix("Binary/") }
                #expect(everything.sorted() == ids.split(separator: " ").map { "Binary/\($0)" })
                #expect(try await Set(app.get("Binary").found) == Set(everything))
                let parameters: JSONValue = [
                    "resourceType": "Parameters",
                    "parameter": [
                        ["name": "_type", "valueString": "Binary"],
                        [
                            "name": "patient",
                            "valueReference": ["reference": .string("Patient/\(patient)")],
                        ],
                    ],
                ]
                #expect(try await admin.exported("Patient/$export", parameters) == ids)
            }
            try await expect("a b c d", of: "u")
            #expect(try await admin.exported("Patient/$export?_type=Binary") == "a b c d")
            // The stored protection still names the patient of a misfiled or deleted letter.
            try await admin.expect(
                """
                200 PUT \(Self.letter("c", "Binary/c#page=2", of: "x"))
                204 DELETE DocumentReference/d
                """)
            try await expect("a b", of: "u")
            try await expect("c", of: "x")
        }
    }

    @Test(arguments: [nil, 4]) func aReadIsAuditedUnderThePatientOfAFormerLink(partitions: Int?)
        async throws
    {
        try await withLetters([], partitions) { admin, gatekeeper in
            try await admin.store(
                "Binary/x\nDocumentReference/l \(Self.content("Binary/x#page=2"))")
            try await admin.expect("204 DELETE DocumentReference/l\n200 POST Binary/x/$unprotect")
            _ = gatekeeper.takeEvents()
            try await admin.with("user/*.rs").expect("200 GET Binary/x")
            #expect(gatekeeper.takeEvents() == ["read read 200 Binary/x @u"])
        }
    }

    @Test(arguments: [nil, 4]) func erasingABinaryErasesItsPatientsAndKeepsItsLabel(
        partitions: Int?
    )
        async throws
    {
        try await withLetters(["a"], partitions) { admin, _ in
            try await admin.with("spine/expunge", actor: "eraser").expect(
                "200 POST Binary/a/$expunge")
            let values: [String] = try admin.replicas.flatMap {
                try $0.0.reader().history(of: Array("$binary/a".utf8), limit: 9, before: nil)
            }.compactMap(\.content).map { String(decoding: $0.value, as: UTF8.self) }
            #expect(values == [#"{"owned":false,"label":"R"}"#])
            try await admin.store("Binary/a \(Self.filed)")
            try await admin.with("user/*.rs").expect("403 GET Binary/a")
        }
    }

    @Test func anErasureThatIsCutShortKeepsTheLabel() async throws {
        try await withLetters(["a"], nil) { admin, _ in
            let (store, key) = (admin.service, Array("$binary/a".utf8))
            @Sendable func failOnceErased() {
                guard (try? store.reader().record(key)) != nil else {
                    return store.fail(.unavailable(reason: "a crash"))
                }
                store.beforeRead.withLock { $0 = { failOnceErased() } }
            }
            failOnceErased()
            try await admin.with("spine/expunge").expect("503 POST Binary/a/$expunge")
            #expect(try store.reader().record(key) == nil)
            try await admin.store("Binary/a \(Self.filed)")
            try await admin.with("user/*.rs").expect("403 GET Binary/a")
            try await admin.expect("200 POST Binary/a/$unprotect")
            try await admin.with("user/*.rs").expect("200 GET Binary/a")
        }
    }

    @Test func theHeaderCountsBesideAResource() async throws {
        try await withLetters(["a"], nil) { admin, _ in
            let header: String = "X-Security-Context:DocumentReference/a"
            try await admin.expect(
                """
                201 PUT Binary/x \(header) \(Self.binary("x"))
                400 PUT Binary/y \(header) \(Self.binary("y", "," + Self.filed))
                """)
            let stored: JSONValue = try await admin.get("Binary/x").body
            #expect(stored["securityContext"]?["reference"] == "DocumentReference/a")
            try await admin.with("user/*.rs", actor: "admin").expect("403 GET Binary/x")
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func aPointersBinaryFollowsItsLabelAndItsPatient(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, _, bases in
            let base: String = "\(FHIRClient.origin)/\(bases.name)"
            let producer: FHIRClient = admin.with(
                "system/Binary.cu spine/nrl.producer:Y05868", actor: "gp")
            func point(to id: String, _ more: String = "") async throws -> FHIRReply {
                let request = try RuleRequest(
                    [
                        "POST /record-locator/producer/FHIR/R4/DocumentReference",
                        "$pointer{'subject/identifier/value':'9991000003','content/0/attachment/url':'ssp://localhost/\(bases.name)/Binary/\(id)'\(more)}",
                        "X-Request-ID: \(randomResourceID())",
                        "NHSD-End-User-Organisation-ODS: Y05868",
                    ], [:])
                return try await producer.send(
                    .post, FHIRClient.origin + request.path, request.headers, bytes: request.body)
            }
            func patient(_ more: String) -> String {
                "Patient/9991000003 'identifier':[{'system':'https://fhir.nhs.uk/Id/nhs-number','value':'9991000003'}]\(more)"
            }
            try await admin.store(patient(""))
            for (id, writer) in [("old", producer), ("new", producer), ("strange", admin)] {
                try await writer.expect("201 PUT \(base)/Binary/\(id) \(Self.binary(id))")
            }
            #expect(try await point(to: "strange").status == 403)
            // Its owner is now another patient's letter, and the producer has no scope to read it.
            try await admin.expect(
                "201 PUT \(base)/DocumentReference/l \(Self.letter("l", "Binary/strange"))")
            #expect(try await point(to: "strange").status == 403)
            let first: FHIRReply = try await point(to: "old", "," + Self.restricted)
            let id: Substring = try #require(first.location?.split(separator: "/").last)
            let second: FHIRReply = try await point(
                to: "new",
                ",'relatesTo':[{'code':'replaces','target':{'identifier':{'value':'\(id)'}}}]")
            #expect(second.status == 201, "\(second.issue)")
            let (user, system) = (admin.with("user/*.rs"), admin.with("system/*.rs"))
            try await user.expect("403 GET \(base)/Binary/old\n200 GET \(base)/Binary/new")
            try await system.expect("200 GET \(base)/Binary/old")
            try await admin.store(patient("," + Self.restricted))
            try await system.expect("403 GET \(base)/Binary/old\n403 GET \(base)/Binary/new")
            try await admin.expect("200 GET \(base)/Binary/new")
        }
    }

    @Test(arguments: [ServiceLayout.shared, .partitioned], [false, true])
    func aRecoveryKeepsTheLabel(layout: ServiceLayout, restoring: Bool) async throws {
        try await withServices(layout) { admin, _, bases in
            let base: String = "\(FHIRClient.origin)/\(bases.name)"
            let letter: String = "\(base)/DocumentReference/l"
            let user: FHIRClient = admin.with("user/*.rs")
            try await admin.expect(
                """
                201 PUT \(base)/Binary/x \(Self.binary("x", "," + Self.filed))
                201 PUT \(letter) \(Self.letter("l", "Binary/x"))
                """)
            var point = try TestRestorePoint(admin, bases)
            try await admin.expect(
                "200 PATCH \(letter) [{'op':'add','path':'/meta','value':{'security':[{'code':'R'}]}}]"
            )
            try await point.undo(restoring: restoring)
            #expect([403, 409].contains(try await user.get("\(base)/Binary/x").status))
            #expect(try await point.replay().allSatisfy { $0 == .replayed })
            try await user.expect("403 GET \(base)/Binary/x")
        }
    }
}

extension FHIRClient {
    fileprivate func setLevel(_ level: ClusterLevel) {
        for store in replicas.map(\.0) + [service] { store.setClusterLevel(level) }
    }

    /// - Returns: false if there was nothing to do.
    func migrateBinaries() async throws -> Bool {
        var hasMigrated: Bool = false
        for (records, settings) in replicas.reversed()
        where try await BinaryMigration(records: records, settings: settings.database).step() {
            hasMigrated = true
        }
        return hasMigrated
    }
}
