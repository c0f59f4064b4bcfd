import AccessModel
import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import NHSAPI
import RecordModel
import Synchronization
import Testing

private let (former, current, stranger) = ("9000000017", "9000000009", "9000000025")
private let system = "https://fhir.nhs.uk/Id/nhs-number"
private let national = "https://api.service.nhs.uk/personal-demographics/FHIR/R4/Patient"
private let member = "https://member.example:8080"
private let layouts: [ServiceLayout] = [.separate, .partitioned]

/// A base of no service beside PDS, which has three patients.
private struct Site {
    let admin: FHIRClient
    let gatekeeper: TestGatekeeper
    let bases: TestBases
    var url: String { bases.records }
    var nurse: FHIRClient { admin.with("user/*.rs") }

    static func run(_ layout: ServiceLayout, _ test: @Sendable (Site) async throws -> Void)
        async throws
    {
        try await withServices(layout) {
            $0.facades = NHSFacades(isSandbox: true).all()
            $0.memberOrigins.all = [member]
            $0.subscriptions.hosts = EndpointHost("hooks.example").map { [$0] } ?? []
        } _: { admin, gatekeeper, bases in
            for number in [former, current, stranger] {
                try await admin.store("Patient/\(number) \(identifier(number))")
            }
            try await test(Site(admin: admin, gatekeeper: gatekeeper, bases: bases))
        }
    }

    func store(_ path: String, _ members: String) async throws {
        let names = path.split(separator: "/")
        let reply = try await admin.run(
            "PUT \(url)\(path) {'resourceType':'\(names[0])','id':'\(names[1])',\(members)}")
        try #require(reply.status / 100 == 2, "\(path): \(reply.issue)")
    }

    /// One allergy for each form of reference that needs no Patient in the base.
    ///
    /// - Returns: their ids.
    @discardableResult func allergies(_ prefix: String, of number: String) async throws -> [String]
    {
        let forms: [String] = [
            "'reference':'Patient/\(number)'",
            "'identifier':{'system':'\(system)','value':'\(number)'}",
            "'reference':'\(national)/\(number)'",
            "'reference':'\(FHIRClient.base)/Patient/\(number)'",
        ]
        for (index, form) in forms.enumerated() {
            try await store(
                "AllergyIntolerance/\(prefix)\(index)",
                "'code':{'coding':[{'code':'\(prefix)\(index)'}]},'patient':{\(form)}")
        }
        return forms.indices.map { "\(prefix)\($0)" }
    }

    func copy(_ id: String, of number: String, _ more: String = "") async throws {
        try await store(
            "Patient/\(id)",
            "\(identifier(number)),'name':[{'family':'\(id)'}],'address':[{'city':'Leeds'}]\(more)")
    }

    func merge(_ verb: String = "merge") async throws {
        try await admin.expect(
            "200 POST Patient/$\(verb)?source-patient=Patient/\(former)&target-patient=Patient/\(current)"
        )
    }

    func label(_ code: String) async throws {
        try await admin.store(
            "Patient/\(current) \(identifier(current)),'meta':{'security':[{'system':'http://terminology.hl7.org/CodeSystem/v3-Confidentiality','code':'\(code)'}]}"
        )
    }

    func ids(_ query: String, as client: FHIRClient? = nil) async throws -> [String] {
        try await (client ?? nurse).ids(url + query).split(separator: " ").map(String.init).sorted()
    }

    func login(_ number: String) -> FHIRClient {
        admin.with("patient/*.rs", patient: number, actor: TestGatekeeper.login)
    }
}

private func identifier(_ number: String) -> String {
    "'identifier':[{'system':'\(system)','value':'\(number)'}]"
}

private func searches(for number: String) -> [String] {
    [
        "AllergyIntolerance?patient=\(number)", "AllergyIntolerance?patient=Patient/\(number)",
        "AllergyIntolerance?patient=\(national)/\(number)",
        "AllergyIntolerance?patient.identifier=\(system)|\(number)",
        "Patient/\(number)/AllergyIntolerance",
        "Patient/\(number)/$everything?_type=AllergyIntolerance",
    ]
}

@Suite struct FollowingBaseTests {
    @Test(arguments: layouts, [nil, former, current])
    func eitherNumberFindsTheWholeRecord(layout: ServiceLayout, copied: String?) async throws {
        try await Site.run(layout) { site in
            var own: [String: [String]] = [
                former: try await site.allergies("f", of: former),
                current: try await site.allergies("c", of: current),
            ]
            try await site.allergies("s", of: stranger)
            if let copied {
                try await site.copy("ada", of: copied)
                try await site.store(
                    "AllergyIntolerance/local", "'patient':{'reference':'Patient/ada'}")
                own[copied]?.append("local")
            }
            for (number, ids) in own {
                for query in searches(for: number) {
                    #expect(try await site.ids(query) == ids, "\(query)")
                }
            }
            try await site.merge()
            let all: [String] = own.values.joined().sorted()
            for number in own.keys {
                for query in searches(for: number) {
                    #expect(try await site.ids(query) == all, "\(query)")
                }
                #expect(
                    try await site.ids("AllergyIntolerance?patient:identifier=\(system)|\(number)")
                        == ["c1", "f1"])
                let patient: JSONValue = [
                    "name": "patient",
                    "valueReference": ["reference": .string("Patient/\(number)")],
                ]
                #expect(
                    try await site.admin.exported(
                        site.url + "Patient/$export?_type=AllergyIntolerance",
                        ["resourceType": "Parameters", "parameter": [patient]])
                        == all.joined(separator: " "))
            }
            guard copied != nil else { return }
            #expect(try await site.ids("AllergyIntolerance?patient=ada") == all)
            #expect(try await site.ids("AllergyIntolerance?patient.family=ada") == all)
            #expect(
                try await site.ids("Patient?_id=ada&_revinclude=AllergyIntolerance:patient")
                    == all.map { "+" + $0 } + ["ada"])
            for id in all where id != "local" {
                #expect(
                    try await site.ids("Patient?_has:AllergyIntolerance:patient:code=\(id)") == [
                        "ada"
                    ])
                #expect(
                    try await site.ids(
                        "AllergyIntolerance?_id=\(id)&_include=AllergyIntolerance:patient")
                        == ["+ada", id])
            }
            #expect(try await site.ids("Patient?_has:AllergyIntolerance:patient:code=s0") == [])
        }
    }

    @Test(arguments: layouts) func unlikeCopiesDoNotHideTheNumbersRecords(layout: ServiceLayout)
        async throws
    {
        try await Site.run(layout) { site in
            let ids: [String] = try await site.allergies("c", of: current)
            try await site.copy("ada", of: current)
            try await site.store(
                "AllergyIntolerance/local", "'patient':{'reference':'Patient/ada'}")
            try await site.copy("bob", of: current)
            #expect(try await site.ids("AllergyIntolerance?patient=\(current)") == ids)
            #expect(try await site.ids("AllergyIntolerance?patient=bob") == [])
            #expect(
                try await site.ids("Patient/\(current)/$everything?_type=AllergyIntolerance")
                    == ids + ["outcome"])
            try await site.login(current).expect("403 GET \(site.url)AllergyIntolerance")
            try await site.copy("bob", of: stranger)
            for query in searches(for: current) {
                #expect(try await site.ids(query) == ids + ["local"], "\(query)")
            }
            #expect(
                try await site.ids("AllergyIntolerance", as: site.login(current))
                    == ids + ["local"])
        }
    }

    @Test(arguments: layouts) func aViewCoversEveryNumber(layout: ServiceLayout) async throws {
        try await Site.run(layout) { site in
            let ids: [String] = try await site.allergies("f", of: former)
            try await site.allergies("s", of: stranger)
            try await site.merge()
            let reply = try await site.nurse.run(
                "POST \(site.url)$sql-run?_format=json&patient=Patient/\(current) {'resourceType':'ViewDefinition','status':'active','resource':'AllergyIntolerance','select':[{'column':[{'name':'id','path':'getResourceKey()'}]}]}"
            )
            #expect(
                reply.body.array?.compactMap { $0["id"]?.string }.sorted() == ids, "\(reply.issue)")
        }
    }

    @Test(arguments: layouts) func aPatientSignsInWithoutACopy(layout: ServiceLayout) async throws {
        try await Site.run(layout) { site in
            try await site.allergies("f", of: former)
            try await site.allergies("c", of: current)
            try await site.allergies("s", of: stranger)
            #expect(
                try await site.ids("AllergyIntolerance", as: site.login(current)) == [
                    "c0", "c1", "c2", "c3",
                ])
            try await site.merge()
            site.gatekeeper.state.withLock { $0.audits = true }
            for number in [former, current] {
                for query in ["AllergyIntolerance", "Patient/\(number)/$everything"] {
                    #expect(
                        try await site.ids(query, as: site.login(number))
                            == ["c0", "c1", "c2", "c3", "f0", "f1", "f2", "f3"])
                }
            }
            _ = site.gatekeeper.takeEvents()
            for id in ["f0", "f1", "f2", "f3"] {
                try await site.login(current).expect("200 GET \(site.url)AllergyIntolerance/\(id)")
                #expect(
                    site.gatekeeper.takeEvents() == [
                        "read read 200 AllergyIntolerance/\(id) @\(former)"
                    ])
            }
            try await site.login(current).expect(
                """
                404 GET \(site.url)AllergyIntolerance/s0
                404 GET \(site.url)AllergyIntolerance/s2
                404 GET \(site.url)Patient/\(stranger)/$everything
                """)
            try await site.copy("ada", of: current)
            #expect(try await site.ids("AllergyIntolerance", as: site.login(current)).count == 8)
            try await site.label("REDACTED")
            let refused = try await site.login(current).get(site.url + "AllergyIntolerance")
            #expect(refused.status == 403)
            #expect("\(refused.issue)".contains("NHS number has been invalidated"))
            #expect(
                try await site.nurse.get(site.url + "AllergyIntolerance/c2").body.marks == [
                    "invalidation"
                ])
        }
    }

    @Test(arguments: layouts) func copiesAndRelativesAreRedacted(layout: ServiceLayout) async throws
    {
        try await Site.run(layout) { site in
            try await site.store(
                "Patient/ada",
                "\(identifier(current)),'name':[{'family':'Ada'}],'address':[{'city':'York'}]")
            try await site.copy("bob", of: stranger)
            try await site.store("Patient/cy", "'address':[{'city':'Zennor'}]")
            let forms: [String] = [
                "'reference':'Patient/ada'", "'reference':'Patient/\(current)'",
                "'reference':'\(national)/\(current)'",
                "'identifier':{'system':'\(system)','value':'\(current)'}",
            ]
            for (index, form) in forms.enumerated() {
                try await site.store(
                    "RelatedPerson/r\(index)", "'patient':{\(form)},'address':[{'city':'York'}]")
            }
            func total(_ query: String) async throws -> JSONValue? {
                try await site.nurse.get(site.url + query + "&_summary=count").body["total"]
            }
            #expect(try await total("RelatedPerson?address-city=York") == 4)
            #expect(
                try await site.nurse.ids(site.url + "Patient?_sort=address-city") == "bob ada cy")
            try await site.label("R")
            for type in ["Patient", "RelatedPerson"] {
                #expect(try await site.ids("\(type)?address-city=York") == [])
                #expect(try await total("\(type)?address-city=York") == 0)
                let text = try await site.nurse.get(site.url + type).text
                #expect(!String(decoding: text, as: UTF8.self).contains("York"))
            }
            #expect(
                try await site.nurse.ids(site.url + "Patient?_sort=address-city") == "bob cy ada")
            #expect(try await site.nurse.get(site.url + "Patient/ada").body["address"] == nil)
            #expect(try await total("Patient?family=Ada") == 1)
            try await site.label("V")
            #expect(try await total("Patient?family=Ada") == 0)
            #expect(try await site.admin.delete(site.url + "Patient/ada").status / 100 == 2)
            #expect(try await site.ids("RelatedPerson?address-city=York") == [])
        }
    }

    @Test(arguments: layouts, ["Patient/ada", "Patient/ada/_history/1", "URL"])
    func aNumberFindsTheRecordsOfADeletedCopy(layout: ServiceLayout, form: String) async throws {
        try await Site.run(layout) { site in
            func copy(_ id: String, _ family: String, _ number: String = current) async throws {
                try await site.store(
                    "Patient/\(id)",
                    "\(identifier(number)),'name':[{'family':'\(family)'}],'birthDate':'1980-01-01'"
                )
            }
            func expect(_ ids: [String], _ state: String) async throws {
                for query in searches(for: current) {
                    #expect(try await site.ids(query) == ids, "\(state): \(query)")
                }
                // For a token, a URL counts only under a configured base URL.
                guard form != "URL" else { return }
                let own = try await site.ids("AllergyIntolerance", as: site.login(current))
                #expect(own == ids, "\(state)")
            }
            try await copy("ada", "Ash")
            let reference: String = form == "URL" ? site.url + "Patient/ada" : form
            try await site.store("AllergyIntolerance/a", "'patient':{'reference':'\(reference)'}")
            try await site.admin.expect("204 DELETE \(site.url)Patient/ada")
            try await expect(["a"], "deleted")
            try await copy("next", "Ash")
            try await expect(["a"], "beside a new copy")
            try await copy("next", "Birch")
            try await expect([], "beside another person")
            try await site.admin.expect("204 DELETE \(site.url)Patient/next")
            try await expect(["a"], "after a copy without records is deleted")
            try await copy("ada", "Ash", stranger)
            try await site.admin.expect("204 DELETE \(site.url)Patient/ada")
            try await expect([], "corrected")
            #expect(try await site.ids("AllergyIntolerance?patient=\(stranger)") == ["a"])
        }
    }

    @Test(arguments: layouts, [ClusterLevel.five, .six])
    func aURLOfThisServerCountsForAToken(layout: ServiceLayout, level: ClusterLevel) async throws {
        try await Site.run(layout) { site in
            for store in site.bases.stores { store.setClusterLevel(level) }
            // A partitioned base takes the level from a store that is none of its partitions.
            if case .here(let base) = site.bases.locate(site.bases.name, confirming: false) {
                try #require(base.records as? TestRecordService).setClusterLevel(level)
            }
            // The request's own host is not a member's, as behind a load balancer.
            let origins: [String] = level == .six ? [member, FHIRClient.origin] : [member]
            let paths: [String] = [
                "fhir/Patient/\(current)", "fhir/Patient/\(current)/_history/1",
                "personal-demographics/FHIR/R4/Patient/\(current)",
            ]
            let urls: [String] = origins.flatMap { origin in paths.map { "\(origin)/\($0)" } }
            for (index, url) in urls.enumerated() {
                try await site.store(
                    "AllergyIntolerance/a\(index)", "'patient':{'reference':'\(url)'}")
            }
            try await site.store(
                "AllergyIntolerance/foreign",
                "'patient':{'reference':'https://other.example/\(paths[0])'}")
            let ids: [String] = urls.indices.map { "a\($0)" }
            #expect(try await site.ids("AllergyIntolerance", as: site.login(current)) == ids)
            #expect(try await site.ids("AllergyIntolerance", as: site.login(stranger)) == [])
            try await site.login(current).expect("200 GET \(site.url)AllergyIntolerance/a2")
            let stored = try await site.nurse.get(site.url + "AllergyIntolerance/a1").body
            #expect(
                stored["patient"]?["reference"]?.string
                    == (level == .six ? "\(national)/\(current)/_history/1" : urls[1]))
            for query in level == .six ? searches(for: current) : [] {
                #expect(try await site.ids(query) == ids, "\(query)")
            }
        }
    }

    @Test(arguments: layouts) func aNumberBesideAContainedPatientCounts(layout: ServiceLayout)
        async throws
    {
        try await Site.run(layout) { site in
            try await site.store(
                "AllergyIntolerance/a",
                "'patient':{'reference':'#p','identifier':{'system':'\(system)','value':'\(current)'}},'contained':[{'resourceType':'Patient','id':'p','address':[{'city':'York'}]}]"
            )
            for query in searches(for: current) {
                #expect(try await site.ids(query) == ["a"], "\(query)")
            }
            #expect(try await site.ids("AllergyIntolerance", as: site.login(current)) == ["a"])
            #expect(try await site.ids("AllergyIntolerance?patient.address-city=York") == ["a"])
            try await site.label("R")
            #expect(try await site.ids("AllergyIntolerance?patient.address-city=York") == [])
            site.gatekeeper.state.withLock { $0.audits = true }
            let shown = try await site.nurse.get(site.url + "AllergyIntolerance/a").body
            #expect(shown["contained"] == [["resourceType": "Patient", "id": "p"]])
            #expect(
                site.gatekeeper.takeEvents() == ["read read 200 AllergyIntolerance/a @\(current)"])
        }
    }

    @Test(arguments: layouts) func aContainedPatientsOwnNumberCounts(layout: ServiceLayout)
        async throws
    {
        try await Site.run(layout) { site in
            try await site.store(
                "AllergyIntolerance/a",
                "'patient':{'reference':'#p'},'contained':[{'resourceType':'Patient','id':'p',\(identifier(former))}]"
            )
            try await site.merge()
            for query in searches(for: current) {
                #expect(try await site.ids(query) == ["a"], "\(query)")
            }
            #expect(try await site.ids("AllergyIntolerance", as: site.login(current)) == ["a"])
            // The correction of only the Patient would leave the allergy in the wrong record.
            let correction: String =
                "{'op':'replace','path':'/contained/0/identifier/0/value','value':'\(stranger)'}"
            try await site.admin.expect(
                """
                422 PATCH \(site.url)AllergyIntolerance/a [\(correction)]
                200 PATCH \(site.url)AllergyIntolerance/a [\(correction),{'op':'remove','path':'/patient/identifier'}]
                """)
            #expect(try await site.ids("AllergyIntolerance?patient=\(current)") == [])
            #expect(try await site.ids("AllergyIntolerance?patient=\(stranger)") == ["a"])
        }
    }

    @Test(arguments: layouts) func aPersonIsRedactedWithTheRelativeThatItIs(layout: ServiceLayout)
        async throws
    {
        try await Site.run(layout) { site in
            for (id, number) in [("mum", current), ("aunt", stranger)] {
                try await site.store(
                    "RelatedPerson/\(id)", "'patient':{'reference':'Patient/\(number)'}")
            }
            try await site.store("Binary/photo", "'contentType':'image/png','data':'AAAA'")
            let links: [(id: String, targets: [String], more: String)] = [
                ("near", ["RelatedPerson/mum", "Person/far"], ",'photo':{'url':'Binary/photo'}"),
                ("far", ["Person/near"], ""), ("open", ["RelatedPerson/aunt"], ""),
            ]
            for (id, targets, more) in links {
                let list: String = targets.map { "{'target':{'reference':'\($0)'}}" }.joined(
                    separator: ",")
                try await site.store(
                    "Person/\(id)", "'address':[{'city':'York'}],'link':[\(list)]\(more)")
            }
            #expect(try await site.ids("Person?address-city=York") == ["far", "near", "open"])
            try await site.nurse.expect("200 GET \(site.url)Binary/photo")
            try await site.label("R")
            let included: String = "RelatedPerson?patient=\(current)&_revinclude=Person:link"
            #expect(try await site.ids(included) == ["+near", "mum"])
            for removal in ["", "204 DELETE @", "200 POST @/$expunge"] {
                if !removal.isEmpty {
                    try await site.admin.with("system/*.cruds spine/expunge").expect(
                        removal.replacing("@", with: site.url + "RelatedPerson/mum"))
                }
                #expect(try await site.ids("Person?address-city=York") == ["open"])
                for path in [included, "Person/near", "Person/far", "Person/near/_history"] {
                    let reply = try await site.nurse.get(site.url + path)
                    #expect(reply.status == 200)
                    #expect(
                        !String(decoding: reply.text, as: UTF8.self).contains("York"), "\(path)")
                }
                try await site.nurse.expect("403 GET \(site.url)Binary/photo")
            }
        }
    }

    @Test(arguments: layouts) func aUserMayStillWriteUnderAFormerNumber(layout: ServiceLayout)
        async throws
    {
        try await Site.run(layout) { site in
            try await site.merge()
            let path: String = "AllergyIntolerance/late"
            let body: String =
                "{'resourceType':'AllergyIntolerance','id':'late','patient':{'reference':'Patient/\(former)'}}"
            try await site.admin.with("user/*.cruds").expect(
                "403 PUT \(path) \(body)\n201 PUT \(site.url)\(path) \(body)")
            for query in searches(for: current) {
                #expect(try await site.ids(query) == ["late"], "\(query)")
            }
            try await site.merge("unmerge")
            #expect(try await site.nurse.get(site.url + path).body.marks.contains("merge-write"))
        }
    }

    @Test(arguments: layouts) func notificationsFollowAMerge(layout: ServiceLayout) async throws {
        try await Site.run(layout) { site in
            try await site.store(
                "Subscription/s",
                "'status':'requested','reason':'test','criteria':'AllergyIntolerance?patient=\(current)','channel':{'type':'rest-hook','endpoint':'https://hooks.example/in','payload':'application/fhir+json'}"
            )
            try await site.merge()
            let ids: [String] = try await site.allergies("f", of: former)
            try await site.allergies("s", of: stranger)
            let sent: [JSONValue] = try await site.bases.replicas.notifications()
            #expect(sent.compactMap { $0["id"]?.string }.sorted() == ids)
        }
    }

    @Test(arguments: layouts) func anUndoneMergeIsReviewed(layout: ServiceLayout) async throws {
        try await Site.run(layout) { site in
            try await site.merge()
            try await site.store(
                "AllergyIntolerance/a", "'patient':{'reference':'Patient/\(current)'}")
            try await site.merge("unmerge")
            let path: String = site.url + "AllergyIntolerance/a"
            #expect(try await site.nurse.get(path).body.marks.contains("merge-write"))
            #expect(
                try await site.ids("AllergyIntolerance?patient=\(former)").filter {
                    $0 != "outcome"
                } == [])
            try await site.admin.expect("200 POST Patient/\(former)/$merge-reviewed?all=true")
            #expect(try await site.nurse.get(path).body.marks == [])
        }
    }

    @Test(arguments: layouts) func onlyAnNHSNumberNeedsPDS(layout: ServiceLayout) async throws {
        try await Site.run(layout) { site in
            site.bases.isPDSLost.withLock { $0 = true }
            try await site.store("Patient/rex", "'name':[{'family':'Rex'}]")
            try await site.store("AllergyIntolerance/a", "'patient':{'reference':'Patient/rex'}")
            for query in [
                "AllergyIntolerance?patient=rex", "AllergyIntolerance?patient.family=Rex",
                "Patient/rex/$everything?_type=AllergyIntolerance",
            ] {
                #expect(try await site.ids(query) == ["a"], "\(query)")
            }
            #expect(try await site.nurse.get(site.url + "AllergyIntolerance/a").body.marks == [])
            try await site.copy("ada", of: current)
            // A right guess of her address must not differ from a wrong one.
            try await site.nurse.expect(
                """
                503 GET \(site.url)Patient?identifier=\(current)&address-city=Leeds
                503 GET \(site.url)Patient?identifier=\(current)&address-city=York
                503 GET \(site.url)Patient?_id=ada&family=Wrong&_summary=count
                200 GET \(site.url)AllergyIntolerance?patient=rex
                200 GET \(site.url)Patient/rex
                503 GET \(site.url)Patient/ada
                503 GET \(site.url)AllergyIntolerance?patient=\(current)
                """)
        }
    }

    @Test(arguments: layouts) func aBaseOfOtherPatientsNeverAsks(layout: ServiceLayout) async throws
    {
        try await Site.run(layout) { site in
            let put = PutRequest(key: BasePatients.key, value: BasePatients.other.value)
            _ = try await site.bases.stores[0].execute(TxnRequest(success: [.put(put)]))
            // The write of a definition outlasts each member's copy of them.
            try await site.store("ValueSet/v", "'status':'draft'")
            try await site.merge()
            try await site.copy(current, of: current)
            try await site.store(
                "AllergyIntolerance/f", "'patient':{'reference':'Patient/\(former)'}")
            try await site.merge("unmerge")
            try await site.merge()
            try await site.label("R")
            for isLost in [false, true] {
                site.bases.isPDSLost.withLock { $0 = isLost }
                #expect(try await site.ids("AllergyIntolerance?patient=\(current)") == [])
                #expect(try await site.ids("Patient?address-city=Leeds") == [current])
                #expect(
                    try await site.nurse.get(site.url + "AllergyIntolerance/f").body.marks == [])
                try await site.login(former).expect("403 GET \(site.url)AllergyIntolerance")
            }
        }
    }
}
