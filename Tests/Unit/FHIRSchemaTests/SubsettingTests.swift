import FHIRSchema
import JSON
import Testing

@Suite struct SubsettingTests {
    private let tag: JSONValue = [
        "system": "http://terminology.hl7.org/CodeSystem/v3-ObservationValue", "code": "SUBSETTED",
        "display": "subsetted",
    ]

    /// `'` stands for `"`.
    private func json(_ text: String) throws -> JSONValue {
        try JSONParser.parse(text.utf8.map { $0 == 0x27 ? 0x22 : $0 })
    }

    private func names(_ subset: Subset) throws -> String {
        let observation = try json(
            """
            {'resourceType':'Observation','id':'o','text':{'status':'empty'},'language':'en',
             'implicitRules':'urn:r','extension':[{}],'modifierExtension':[{'url':'urn:m'}],
             'status':'final','_status':{'id':'s'},'code':{'text':'c'},'valueString':'v',
             '_valueString':{'id':'v'},'_issued':{'id':'i'},'note':[{'text':'n'}],'other':1}
            """)
        let members = Schema.r4.subset(observation, subset).object?.members.map(\.name) ?? []
        #expect(members.prefix(3) == ["resourceType", "id", "meta"])
        return members.dropFirst(3).joined(separator: " ")
    }

    @Test func topLevelElements() throws {
        let always = "implicitRules modifierExtension status _status code"
        let value = "valueString _valueString"
        #expect(try names(.summary) == "\(always) \(value) _issued")
        #expect(try names(.text) == "text status _status code")
        #expect(
            try names(.data) == "language implicitRules extension modifierExtension status _status "
                + "code \(value) _issued note other")
        #expect(try names(.elements(["value", "note"])) == "\(always) \(value) note")
        #expect(try names(.elements(["valueString"])) == "\(always) \(value)")
        #expect(try names(.elements(["valueQuantity", "other"])) == always)
    }

    @Test func summaryDescendsIntoElementsAndResources() throws {
        let bundle = try json(
            """
            {'resourceType':'Bundle','entry':[
             {'resource':{'resourceType':'Observation','component':[
              {'modifierExtension':[{'url':'urn:m','valueCode':'x'}],'code':{'text':'c'},
               'interpretation':[{'text':'i'}]},
              {'interpretation':[{'text':'i'}]}]}},
             {'resource':{'resourceType':'Media','content':{'data':'AAAA','title':'t'}}}]}
            """)
        let entries = try #require(Schema.r4.subset(bundle, .summary)["entry"]?.array)
        let expected = try json(
            "[{'modifierExtension':[{'url':'urn:m','valueCode':'x'}],'code':{'text':'c'}}]")
        #expect(entries[0]["resource"]?["component"] == expected)
        #expect(entries[1]["resource"]?["content"] == ["title": "t"])
        #expect(entries[1]["resource"]?["meta"] == ["tag": [tag]])
    }

    @Test(arguments: [Subset.summary, .text, .data, .elements([])])
    func tagIsAddedOnce(subset: Subset) {
        let other: JSONValue = ["system": "urn:other", "code": "SUBSETTED"]
        let patient: JSONValue = [
            "resourceType": "Patient", "meta": ["versionId": "7", "tag": [other]],
        ]
        let once = Schema.r4.subset(patient, subset)
        #expect(once["meta"] == ["versionId": "7", "tag": [other, tag]])
        #expect(Schema.r4.subset(once, subset) == once)
        #expect(Schema.r4.subset(["resourceType": "Nope"], subset) == ["resourceType": "Nope"])
    }

    @Test func unknownElements() {
        let names = ["id", "deceased", "deceasedBoolean", "birthdate", "name.family", ""]
        #expect(
            Schema.r4.unknownElements(names, of: "Patient") == ["birthdate", "name.family", ""])
        #expect(Schema.r4.unknownElements(["id"], of: "Nope") == ["id"])
    }
}
