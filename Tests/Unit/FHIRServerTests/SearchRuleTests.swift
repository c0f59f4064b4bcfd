import FHIRCore
import FHIRSearch
import FHIRServer
import JSON
import Testing

/// The rules of R4 "Search". Each query runs on the index, and again while no index exists.
@Suite struct SearchRuleTests {
    private static let ucum = "'system':'http://unitsofmeasure.org'"
    static let ward = """
        Organization/trust 'name':'Northern Trust'
        Organization/surgery 'name':'Beck Side','partOf':{'reference':'Organization/trust'}
        Location/site 'position':{'latitude':53.8,'longitude':-1.55}
        Location/wing 'partOf':{'reference':'Location/site'},'position':{'latitude':53.9,'longitude':-1.55}
        Location/bay 'partOf':{'reference':'Location/wing'},'position':{'latitude':0,'longitude':179.99}
        Patient/ada 'meta':{'tag':[{'system':'urn:t','code':'pilot'}],'source':'urn:src','profile':['http://p.example/p|2.1']},'text':{'status':'generated','div':'<div xmlns=\\'http://www.w3.org/1999/xhtml\\'><b>Liver</b> &amp; bone</div>'},'identifier':[{'type':{'coding':[{'system':'urn:k','code':'MR'}],'text':'Medical record'},'system':'urn:n','value':'1'}],'active':true,'name':[{'family':'Thwaité','given':['Ada']}],'telecom':[{'system':'phone','value':'0163'}],'gender':'female','birthDate':'1984-01-31','address':[{'line':['1 High St'],'postalCode':'ZZ4 1AA'}],'managingOrganization':{'reference':'Organization/surgery'}
        Patient/ben 'identifier':[{'value':'1'}],'active':false,'name':[{'family':'Ackroyd','given':['Ben']}],'gender':'male','birthDate':'1951','deceasedDateTime':'2020-02-02'
        Patient/cy 'name':[{'family':'Smith, Jr'}],'link':[{'other':{'reference':'Patient/ben'},'type':'seealso'}]
        Encounter/closed 'status':'finished','class':{'code':'AMB'},'subject':{'reference':'Patient/ada'},'period':{'start':'2023-05-10','end':'2023-05-12'},'location':[{'location':{'reference':'Location/bay'}}]
        Encounter/open 'status':'in-progress','class':{'code':'IMP'},'subject':{'reference':'http://localhost/fhir/Patient/ben'},'period':{'start':'2024-01-01'}
        Observation/k1 'status':'final','code':{'coding':[{'system':'urn:lab','code':'K'}]},'subject':{'reference':'Patient/ada/_history/7'},'effectiveDateTime':'2023-12-31T23:30:00Z','valueQuantity':{'value':4.1,\(ucum),'code':'mmol/L','unit':'mM'}
        Observation/k2 'status':'corrected','code':{'coding':[{'system':'urn:lab','code':'K'}]},'subject':{'reference':'Patient/ben'},'effectiveDateTime':'2024-06-01T10:00:00+01:00','valueQuantity':{'value':6300,\(ucum),'code':'umol/L'}
        Observation/bp 'status':'final','code':{'coding':[{'system':'urn:lab','code':'BP','display':'Blood pressure'}]},'subject':{'identifier':{'system':'urn:n','value':'1'}},'effectivePeriod':{'start':'2024-02','end':'2024-03'},'component':[{'code':{'coding':[{'code':'sys'}]},'valueQuantity':{'value':140}},{'code':{'coding':[{'code':'dia'}]},'valueQuantity':{'value':90}}]
        Observation/lo 'contained':[{'resourceType':'Patient','id':'p','name':[{'family':'Inner'}]}],'status':'final','code':{'text':'Trace'},'subject':{'reference':'#p'},'effectiveTiming':{'event':['2010-01-01','2012-01-01']},'valueQuantity':{'value':0.5,'comparator':'<',\(ucum),'code':'mmol/L'}
        RiskAssessment/low 'status':'final','subject':{'reference':'Patient/ben'},'prediction':[{'probabilityDecimal':0.104}]
        RiskAssessment/high 'status':'final','subject':{'reference':'Group/ben'},'prediction':[{'probabilityRange':{'low':{'value':50,\(ucum),'code':'%'},'high':{'value':80,\(ucum),'code':'%'}}}]
        Questionnaire/q 'url':'http://q.example/forms/a','version':'1.2','status':'active','title':'Intake'
        QuestionnaireResponse/r1 'questionnaire':'http://q.example/forms/a|1.2','status':'completed'
        QuestionnaireResponse/r2 'questionnaire':'http://q.example/forms/a|2','status':'amended'
        DocumentReference/d 'status':'current','relatesTo':[{'code':'replaces','target':{'reference':'DocumentReference/old'}}],'content':[{'attachment':{'contentType':'text/xml; charset=utf-8','url':'https://docs.example/a/b.xml'}}]
        List/l 'status':'current','mode':'changes','entry':[{'item':{'reference':'Patient/cy'}},{'deleted':true,'item':{'reference':'Patient/ada'}}]
        CodeSystem/cs 'url':'urn:lab','status':'active','content':'complete','concept':[{'code':'chem','concept':[{'code':'K'}]},{'code':'BP'}]
        CodeSystem/part 'url':'urn:lab','status':'active','content':'complete','concept':[{'code':'sign','concept':[{'code':'BP'}]}]
        ValueSet/vs 'url':'urn:vs','status':'active','compose':{'include':[{'system':'urn:lab','concept':[{'code':'BP'}]}]}
        """

    /// A query, an arrow, and the ids or the status.
    static let rules = """
        Patient?name=thwaite -> ada
        Patient?name=waite ->
        Patient?name:contains=WAITE -> ada
        Patient?name:exact=Ben -> ben
        Patient?name:exact=ben ->
        Patient?family=smith%5C, -> cy
        Patient?address=1 high -> ada
        Patient?phonetic=Acroid -> ben
        Patient?active=false -> ben
        Patient?deceased=true -> ben
        Patient?deceased=false -> ada cy
        Patient?phone=0163 -> ada
        Patient?email=0163 ->
        Patient?identifier=1&active:missing=false -> ada ben
        Patient?identifier=|1&active:missing=false -> ben
        Patient?identifier=urn:n|&active:missing=false -> ada
        Patient?identifier:of-type=urn:k|MR|1 -> ada
        Patient?identifier:of-type=urn:k|XX|1 ->
        Patient?identifier:text=record -> ada
        Patient?gender:not=male,female -> cy
        Patient?gender:missing=true -> cy
        Patient?gender:missing=maybe -> 400
        Patient?gender:exact=male -> 400
        Patient?_id:not=ada -> ben cy
        Patient?_tag=urn:t|pilot -> ada
        Patient?_source=urn:src -> ada
        Patient?_profile=http://p.example/p -> ada
        Patient?_profile=http://p.example/p|2.2 ->
        Patient?_lastUpdated=2024-03-01 -> ada ben cy
        Patient?_lastUpdated=gt2099 ->
        Patient?_lastUpdated=lt2024 ->
        Patient?_list=l -> cy
        Patient?_text=(kidney OR liver) and "%26 bone" -> ada
        Patient?_text=xhtml ->
        Patient?_content=zz4 NOT ben -> ada
        Patient?_content=(a -> 400
        Patient?_filter=x -> 400
        Patient?_filter=family eq THWAITE -> ada
        Patient?_filter=family eq thw or family ew royd -> ben
        Patient?_filter=family eq "Smith, Jr" -> cy
        Patient?_filter=family sw thw or name co "h, j" -> ada cy
        Patient?_filter=gender eq male or gender eq female and active eq true -> ada
        Patient?_filter=gender eq male or (gender eq female and active eq true) -> ada ben
        Patient?_filter=gender ne male -> ada
        Patient?_filter=not(gender eq male) -> ada cy
        Patient?_filter=birthdate pr false or _id eq ada -> ada cy
        Patient?_filter=birthdate lt 1960 or _has:Encounter:subject:status eq finished -> ada ben
        Encounter?_filter=date po 2023-05-11 -> closed
        Observation?_filter=subject re Patient/ben or patient.family eq inner -> k2 lo
        Observation?_filter=code ss urn:lab|chem and value-quantity gt 5|ucum|mmol/L -> k2
        Observation?_filter=code ni urn:vs -> k1 k2 lo
        Patient?_filter=famly eq x -> 400
        Patient?_filter=gender eq male,female -> 400
        Patient?_filter=family eq 'x' -> 400
        Patient?_filter=gender gt male -> 400
        Patient?_filter=family:exact eq x -> 400
        Patient?_filter=(family eq x -> 400
        Patient?_filter=family eq x) -> 400
        Observation?_sort=patient.family -> k2 lo k1 bp
        Observation?_sort=-subject:Patient.birthdate,-_id -> k1 k2 lo bp
        Observation?_sort=patient.nothing -> 400
        Observation?_sort=patient.organization.name -> 400
        Patient?subject=x -> 400
        Patient?nmae=x&active=true -> 400
        Patient?shoe-size=x&active=true -> 400
        Observation?status=http://hl7.org/fhir/observation-status|corrected -> k2
        Observation?code=K&status=final,amended -> k1
        Observation?code:text=pressure -> bp
        Observation?code:in=urn:vs -> bp
        Observation?code:in=ValueSet/vs -> bp
        Observation?code:not-in=urn:vs -> k1 k2 lo
        Observation?code:in=urn:unknown -> 400
        Observation?code:below=urn:lab|chem -> k1 k2
        Observation?code:below=urn:lab|sign -> bp
        Observation?code:below=urn:lab|absent -> 400
        Observation?code:above=urn:lab|chem ->
        Observation?code:below=http://snomed.info/sct|1 -> 400
        Observation?code:below=chem -> 400
        Observation?code:below=|chem -> 400
        Observation?code:below=text/xml -> 400
        Observation?code:above=K -> 400
        Observation?status:below=amended -> k2
        Observation?status:above=corrected -> k2
        DocumentReference?contenttype:below=text/xml -> d
        DocumentReference?contenttype:below=text -> d
        Observation?date=2024 -> k2 bp
        Observation?date=2024-06-01T10:00:00+01:00 -> k2
        Observation?date=2024-02 ->
        Observation?date=ne2024 -> k1 lo
        Observation?date=gt2024-03-15 -> k2 bp
        Observation?date=sa2024-03-15 -> k2
        Observation?date=lt2011 -> lo
        Observation?date=eb2011 ->
        Observation?date=ge2023&date=le2023 -> k1
        Observation?date=ap2024-01-02 -> k1
        Observation?date=yesterday -> 400
        Encounter?date=gt2099 -> open
        Encounter?date=ge2023-05-12 -> closed open
        Encounter?date=ge2023-05-13 -> open
        Encounter?date=le2023-05-10 -> closed
        Encounter?date=le2023-05-09 ->
        Encounter?date=le2024-01-01 -> closed open
        Observation?date=ge2024-02-01&date=le2024-02-29 -> bp
        Observation?date=ge2024-03&date=le2024-03 -> bp
        Patient?birthdate=ge1951-12-31&gender=male -> ben
        Patient?birthdate=le1951-01-01 -> ben
        Patient?_has:Encounter:patient:date=le2023-05-10 -> ada
        Encounter?date=lt2023-05-11 -> closed
        RiskAssessment?probability=0.10 -> low
        RiskAssessment?probability=0.100 ->
        RiskAssessment?probability=1e-1 -> low
        Observation?component-value-quantity=1e2 ->
        RiskAssessment?probability=gt0.1 -> low high
        RiskAssessment?probability=gt70 -> high
        RiskAssessment?probability=sa70 ->
        RiskAssessment?probability=ap0.11 -> low
        RiskAssessment?probability=abc -> 400
        Observation?value-quantity=4.1 -> k1
        Observation?value-quantity=4.1||mM -> k1
        Observation?value-quantity=6.3|http://unitsofmeasure.org|mmol/L -> k2
        Observation?value-quantity=lt5|http://unitsofmeasure.org|mmol/L -> k1 lo
        Observation?value-quantity=4.1|http://unitsofmeasure.org|kg ->
        Observation?code-value-quantity=urn:lab|K$gt6 -> k2
        Observation?component-code-value-quantity=sys$140 -> bp
        Observation?component-code-value-quantity=dia$140 ->
        Observation?code-value-quantity=K -> 400
        DocumentReference?relationship=DocumentReference/old$replaces -> d
        DocumentReference?location=https://docs.example/a ->
        DocumentReference?location:below=https://docs.example/a -> d
        Questionnaire?url:above=http://q.example/forms/a/b -> q
        Location?near=53.8|-1.55|11|km -> site
        Location?near=53.8|-1.55|7|[mi_i] -> site wing
        Location?near=0|-179.99|5 -> bay
        Observation?patient=ada -> k1
        Observation?subject=Patient/ada/_history/7 -> k1
        Observation?subject=Patient/ada/_history/8 ->
        Observation?subject=http://localhost/fhir/Patient/ben -> k2
        Observation?subject=http://other.example/fhir/Patient/ben ->
        Observation?patient:identifier=urn:n|1 -> bp
        Encounter?patient=ben -> open
        RiskAssessment?subject=ben -> low high
        RiskAssessment?subject:Group=ben -> high
        RiskAssessment?patient=ben -> low
        RiskAssessment?subject:Device=ben -> 400
        Encounter?location:below=site -> closed
        Location?partof:above=wing -> wing bay
        QuestionnaireResponse?questionnaire=http://q.example/forms/a -> r1 r2
        QuestionnaireResponse?questionnaire=http://q.example/forms/a|2 -> r2
        QuestionnaireResponse?questionnaire:below=http://q.example/forms/a|1 -> r1
        QuestionnaireResponse?questionnaire.title=intake -> r1
        Observation?subject.name=ada,inner -> k1 lo
        Observation?patient.organization.partof.name=north -> k1
        Observation?subject.nonsense=x -> 400
        Observation?code.name=x -> 400
        Patient?_has:Observation:patient:status=corrected -> ben
        Organization?_has:Patient:organization:_has:Encounter:patient:status=finished -> surgery
        Observation?patient._has:Encounter:patient:status=in-progress -> k2
        Patient?_has:Observation:nothing:code=K -> 400
        Observation?_id=k2&_include=Observation:patient -> k2 +ben
        Observation?_id=k2&_include=Observation:subject:Group -> k2
        Patient?_id=ada&_include=*&_include:iterate=Organization:partof -> ada +surgery +trust
        Patient?_id=ada&_include=Patient:organization&_include=Organization:partof -> ada +surgery
        Patient?_id=ben&_revinclude=Encounter:patient -> ben +open
        Organization?_id=surgery&_revinclude=* -> surgery +ada
        Location?_id=site&_revinclude:iterate=Location:partof -> site +wing +bay
        QuestionnaireResponse?_include=QuestionnaireResponse:questionnaire -> r1 r2 +q
        Patient?_include=Patient:name -> 400
        Patient?_sort=family&_count=1 -> ben cy ada
        Patient?_sort=-birthdate -> ada ben cy
        Observation?_sort=status,-date&_count=3 -> k2 bp k1 lo
        Observation?_sort=-value-quantity&code=K -> k2 k1
        Observation?_sort=-_lastUpdated&_count=1 -> lo bp k2 k1
        Observation?_sort=nothing -> 400
        Patient/ben/Observation -> k2
        Patient/ben/* -> ben cy open k2 low
        Patient/ben/*?_type=Encounter -> open
        Patient/ben/Location -> 404
        ?_type=Patient,Encounter&_id=ada,open,k1&_count=1 -> ada open
        ?_type=Patient,Encounter&status=finished -> 400
        ?_tag=pilot -> ada
        Patient/ada/$everything -> ada closed k1 +surgery +bay +trust +wing +site
        Patient/ada/$everything?start=2023-12-01&_type=Encounter,Observation -> k1
        Patient/ada/$everything?_type=Organization,Encounter -> closed +surgery +trust
        Patient?active=yes -> 400
        Patient/nobody/$everything -> 404
        """

    @Test(arguments: [true, false]) func queriesFindWhatR4Says(isIndexed: Bool) async throws {
        try await withFHIR(FHIRServerSettings()) { fhir in
            if isIndexed { try await fhir.index() }
            try await fhir.store(Self.ward)
            try await fhir.expect(rules: Self.rules)
        }
    }

    @Test(arguments: [true, false]) func aComparatorBoundsAQuantity(isIndexed: Bool) async throws {
        try await withFHIR { fhir in
            if isIndexed { try await fhir.index() }
            for (id, comparator) in [("gt", ">"), ("ge", ">="), ("lt", "<"), ("le", "<=")] {
                try await fhir.store(
                    "Observation/\(id) 'code':{'coding':[{'code':'c'}]},'valueQuantity':"
                        + "{'value':60,'comparator':'\(comparator)',\(Self.ucum),'code':'g'}")
            }
            try await fhir.expect(
                rules: """
                    Observation?value-quantity=60 ->
                    Observation?value-quantity=ne60 -> gt ge lt le
                    Observation?value-quantity=le60 -> ge lt le
                    Observation?value-quantity=ge60 -> gt ge le
                    Observation?value-quantity=lt60 -> lt le
                    Observation?value-quantity=gt60 -> gt ge
                    Observation?value-quantity=sa60 -> gt
                    Observation?value-quantity=eb60 -> lt
                    Observation?value-quantity=le61 -> gt ge lt le
                    Observation?value-quantity=ap100 -> gt ge
                    Observation?value-quantity=le60000|http://unitsofmeasure.org|mg -> ge lt le
                    Observation?code-value-quantity=c$le60 -> ge lt le
                    """)
        }
    }

    @Test func totalsAndSubsets() async throws {
        try await withIndexedFHIR { fhir in
            try await fhir.store(Self.ward)
            for query in ["_summary=count", "_count=0"] {
                let reply = try await fhir.get("Observation?status=final&" + query)
                #expect(reply.body["total"] == 3 && reply.entries.isEmpty)
            }
            let first = try await fhir.get("Patient?_total=accurate&_count=1&_elements=name")
            #expect(first.body["total"] == 3 && first.entries.count == 1)
            #expect(
                first.entries[0]["resource"]?["name"] != nil
                    && first.entries[0]["resource"]?["address"] == nil)
            #expect(try await fhir.get(#require(first.link("next"))).body["total"] == 3)
            #expect(try await fhir.get("Patient?_count=1").body["total"] == nil)
            #expect(try await fhir.get("Patient/ada?_summary=text").body["name"] == nil)
            #expect(try await fhir.get("Patient?_elements=nmae").status == 400)
        }
    }

    @Test func everyParameterOfR4Compiles() {
        #expect(ResourceType.all.map { Parameter.standard(of: $0).count }.min() ?? 0 >= 4)
        #expect(ResourceType.all.map { Parameter.standard(of: $0).count }.max() ?? 0 < 250)
    }

    @Test func unknownParametersAreRejectedUnlessTheRequestIsLenient() async throws {
        try await withIndexedFHIR { fhir in
            let reply = try await fhir.get("Patient?shoe=x")
            #expect(reply.status == 400)
            #expect(try await fhir.get("Patient?_count=0&_totalMethod=count").body["total"] == 0)
            #expect(
                try await fhir.get("Patient?shoe=x", ["Prefer": "handling=lenient"]).status == 200)
        }
    }
}
