// Written by Tables/generate.py; not edited by hand.

/// The code of every search, result and history parameter of R4 4.0.1, implemented or not.
enum SearchCodeTable {
    static let text = """
        _at _contained _containedType _content _count _elements _filter _format _has _id _include
        _lastUpdated _list _pretty _profile _query _revinclude _security _since _sort _source
        _summary _tag _text _total _type abatement-age abatement-date abatement-string abstract
        accession account achievement-status action active activity-code activity-date
        activity-reference actor actual actuality additive address address-city address-country
        address-postalcode address-state address-use administered-by age agent agent-name agent-role
        agent-type altid amino-acid-change appointment appointment-type asserter assessed-condition
        assessor attester authenticator author authored authored-on authoredon authority base
        base-path based-on basedon beneficiary birthOrderBoolean birthdate body-site bodysite
        business-status care-manager care-team category characteristic characteristic-value
        chromosome chromosome-variant-coordinate chromosome-window-coordinate claim class class-type
        class-value classification classification-type clinical-status code code-value-concept
        code-value-date code-value-quantity code-value-string collected collector combo-code
        combo-code-value-concept combo-code-value-quantity combo-data-absent-reason
        combo-value-concept combo-value-quantity communication component component-code
        component-code-value-concept component-code-value-quantity component-data-absent-reason
        component-value-concept component-value-quantity composed-of composition conclusion
        condition confidentiality connection-type consentor contact container container-id
        container-identifier content-mode content-type contenttype context context-quantity
        context-type context-type-quantity context-type-value country coverage coverage-area created
        criteria criticality custodian data data-absent-reason date datetime datewritten death-date
        deceased definition dependent depends-on dependson derivation derived-from description
        destination destination-uri detail-udi device device-name diagnosis dicom-class din
        disposition dna-variant domain dose-status doseform effective effective-time email
        empty-reason encounter endpoint entered-date enterer entity entity-name entity-role
        entity-type entry episode-of-care evaluated-resource event event-date evidence
        evidence-detail exclude expansion experimental expiration-date expiry ext-context facility
        factor-override family fhirversion finding-code finding-ref focus form format formula gender
        gene-amino-acid-change gene-dnavariant gene-identifier general-practitioner given global
        goal group-identifier guide has-member holder id-type identified identifier
        immunization-event implicated incoming-referral individual information ingredient
        ingredient-code input-profile instance instantiates instantiates-canonical instantiates-uri
        insurance insurer intended-dispenser intended-performer intended-performertype intent
        interpreter investigation issued issuer item item-subject item-udi jurisdiction keyword kind
        language last-date length lifecycle-status link location location-period lot-number
        managing-entity manifestation manufacturer measure media medication medium member message
        method modality mode model modified monitoring-program-name monitoring-program-type
        monograph monograph-type morphology mothersMaidenName name name-language near network notes
        occurrence onset onset-age onset-date onset-info operational-status operator oraldiet
        organization other outcome output-profile owned-by owner parent part-agree part-of
        part-status participant participant-role participant-type participating-organization partof
        path patient payee payload payload-type payment-date payment-issuer payment-status payor
        performer performer-actor performer-function performer-type performing-organization period
        phone phonetic policy policy-holder practitioner predecessor prescriber prescription
        previous price-override primary-organization principalinvestigator prior-request priority
        probability problem procedure-udi product program protocol provider publisher purpose
        quantity questionnaire reaction reaction-date reason reason-code reason-given
        reason-not-given reason-reference received receiver recipient recorded recorded-date
        recorder reference referenceseqid referenceseqid-variant-coordinate
        referenceseqid-window-coordinate referrer related related-id related-ref relatedperson
        relatesto relation relationship replaces reporter request requester requesting-organization
        requestor requisition resource resource-profile response response-id responsible
        responsibleparty result resultingcondition results-interpreter risk role route schedule
        scope section security-label security-service sender sent series seriousness service
        service-category service-provider service-type setting severity sex signature-type signer
        site slot software source source-code source-cost source-reference source-system source-uri
        special-arrangement specialty specimen sponsor stage start start-date started status
        status-reason study subdetail-udi subject subject-type subscriber substance
        substance-reference subtype successor supplement supplements supplier support
        supported-profile supporting-info system target target-code target-date target-disease
        target-species target-system target-uri telecom tester testscript testscript-capability
        timestamp title topic totalgross totalnet type udi-carrier udi-di url use vaccine-code
        vaccine-type value value-concept value-date value-quantity value-string valueset variant-end
        variant-start verification-status version view when whenhandedover whenprepared window-end
        window-start
        """
}
