import FHIRDatabase
import FHIRServer
import HTTPTypes
import JSON
import Testing

/// Conditional writes whose resource does not match their criteria.
@Suite struct OwnCriteriaTests {
    private static let oakes =
        "{'resourceType':'Patient','identifier':[{'system':'urn:bar','value':'Oakes,7'}]}"

    private static func patch(_ path: String, _ value: String) -> String {
        "{'resourceType':'Parameters','parameter':[{'name':'operation','part':[{'name':'type','valueCode':'replace'},"
            + "{'name':'path','valueString':'\(path)'},{'name':'value',\(value)}]}]}"
    }

    private func withBase(
        _ partitions: Int?, _ test: @Sendable (FHIRClient) async throws -> Void
    ) async throws {
        try await TestPartitions.$count.withValue(partitions) {
            try await withIndexedFHIR({ $0.validation = .off }, test)
        }
    }

    /// The status of a request when it is sent alone, or as the entry of a bundle.
    private func status(_ request: String, in form: String?, _ fhir: FHIRClient) async throws -> Int
    {
        guard let form else { return try await fhir.run(request).status }
        let reply = try await fhir.run("POST / " + bundleText(form, request))
        let own: String? = reply.entries.first?["response"]?["status"]?.string
        return own.flatMap { Int($0.prefix(3)) } ?? reply.status
    }

    @Test(arguments: [nil, 4], [nil, "batch", "transaction"])
    func anUnescapedCommaNeitherDuplicatesNorOverwrites(partitions: Int?, form: String?)
        async throws
    {
        try await withBase(partitions) { fhir in
            let (wrong, right) = ("identifier=urn:bar|Oakes,7", "identifier=urn:bar|Oakes%5C,7")
            for isTaken in [false, true] {
                if isTaken { try await fhir.store("Patient/other 'identifier':[{'value':'7'}]") }
                for method in ["PUT", "POST"] {
                    let request = "\(method) Patient?\(wrong) \(Self.oakes)"
                    #expect(try await status(request, in: form, fhir) == 400, "\(request)")
                }
                #expect(try await fhir.ids("Patient") == (isTaken ? "other" : ""))
            }
            for (method, expected) in [("PUT", 201), ("PUT", 200), ("POST", 200)] {
                let request = "\(method) Patient?\(right) \(Self.oakes)"
                #expect(try await status(request, in: form, fhir) == expected, "\(request)")
            }
            #expect(try await fhir.get("Patient").entries.count == 2)
            #expect(try await fhir.ids("Patient?identifier=7") == "other")
        }
    }

    @Test(arguments: [nil, 4], [nil, "batch", "transaction"])
    func anUpdateMayEndAStateButNotAnIdentity(partitions: Int?, form: String?) async throws {
        let cases: [(Int, String)] = [
            (
                200,
                "PATCH Task?identifier=1&status=ready "
                    + Self.patch("Task.status", "'valueCode':'accepted'")
            ),
            (400, "PUT Task?identifier=1 {'resourceType':'Task','status':'failed'}"),
            (200, "POST Task?identifier=1 {'resourceType':'Task'}"),
            (200, "PUT Task?status=accepted {'resourceType':'Task','status':'completed'}"),
            (400, "PUT Task?status=accepted {'resourceType':'Task','status':'completed'}"),
            (400, "PUT Task?_id=new {'resourceType':'Task'}"),
            (201, "PUT Task?_id=new {'resourceType':'Task','id':'new'}"),
            (400, "POST Task?_id=newer {'resourceType':'Task','id':'newer'}"),
            (
                201,
                "POST Task?status=draft&_lastUpdated=gt2000 {'resourceType':'Task','status':'draft'}"
            ),
            (
                400,
                "POST Patient?family=Berg {'resourceType':'Patient','name':[{'family':'van-Berg'}]}"
            ),
        ]
        try await withBase(partitions) { fhir in
            try await fhir.store("Task/t 'identifier':[{'value':'1'}],'status':'ready'")
            for (expected, request) in cases {
                #expect(try await status(request, in: form, fhir) == expected, "\(request)")
            }
        }
    }

    @Test(arguments: [nil, 4], [nil, "batch", "transaction"])
    func aPatchMayChangeTheIdentifierThatFoundIt(partitions: Int?, form: String?) async throws {
        try await withBase(partitions) { fhir in
            try await fhir.store("Task/t 'identifier':[{'value':'1'}],'status':'ready'")
            let change = Self.patch("Task.identifier.value", "'valueString':'2'")
            for expected in [200, 404] {
                #expect(
                    try await status("PATCH Task?identifier=1 " + change, in: form, fhir)
                        == expected)
            }
            #expect(try await fhir.ids("Task?identifier=2") == "t")
            for (value, warns) in [("2", false), ("3", true)] {
                let reply = try await fhir.run(
                    "PATCH Task?identifier=2 "
                        + Self.patch("Task.identifier.value", "'valueString':'\(value)'"))
                let warning: String = reply.headers[.init("Warning")!] ?? ""
                #expect(reply.status == 200 && warning.contains("no longer matches") == warns)
            }
        }
    }

    @Test(arguments: [nil, 4]) func referencesCountAsTheyAreStored(partitions: Int?) async throws {
        @Sendable func bundle(_ criteria: String) -> String {
            "POST / {'resourceType':'Bundle','type':'transaction','entry':["
                + "{'fullUrl':'urn:uuid:1','resource':\(Self.oakes),'request':{'method':'POST','url':'Patient'}},"
                + "{'resource':{'resourceType':'Flag','subject':{'reference':'urn:uuid:1'}},"
                + "'request':{'method':'POST','url':'Flag','ifNoneExist':'\(criteria)'}}]}"
        }
        try await withBase(partitions) { fhir in
            let refused = try await fhir.run(bundle("patient.identifier=urn:bar|Oakes,7"))
            #expect(refused.status == 400 && refused.says("'patient.identifier'"))
            #expect(refused.says("A comma separates") && !refused.says("Oakes"))
            try await fhir.store("Patient/p 'identifier':[{'value':'p'}]")
            let flag = "{'resourceType':'Flag','subject':{'reference':'Patient?identifier=p'}}"
            try await fhir.expect(
                """
                200 \(bundle("patient.identifier=urn:bar|Oakes%5C,7"))
                200 \(bundle("patient=urn:uuid:1"))
                400 POST Flag If-None-Exist:patient.identifier=q \(flag)
                201 POST Flag If-None-Exist:patient.identifier=p \(flag)
                200 POST Flag If-None-Exist:patient=p \(flag)
                """)
        }
    }
}
